# A web server behind a Service. Its answer has the ConfigMap's value, the Secret's value and the pod's name.
apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: conf, namespace: shop}
data: {COLOUR: red}
---
apiVersion: v1
kind: Secret
metadata: {name: stock, namespace: shop}
stringData: {ITEM: apples}
---
apiVersion: v1
kind: Service
metadata: {name: web, namespace: shop}
spec:
  selector: {app: web}
  ports: [{port: 80, targetPort: 8080}]
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: web, namespace: shop}
spec:
  selector:
    matchLabels: {app: web}
  template:
    metadata:
      labels: {app: web}
    spec:
      terminationGracePeriodSeconds: 1
      containers:
        - name: web
          image: registry.example/busybox:1
          command: [busybox, sh, -c, 'echo "$COLOUR $ITEM from pod/$HOSTNAME" >index.html && exec busybox httpd -f -p 8080']
          envFrom:
            - configMapRef: {name: conf}
            - secretRef: {name: stock}
