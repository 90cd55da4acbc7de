# Values that make the chart render every object and nearly every branch.
replicaCount: 5
commonLabels: {team: shop}
commonAnnotations: {owner: shop}
global: {imagePullSecrets: [first], defaultStorageClass: fast}
image: {pullSecrets: [{name: second}]}
auth:
  rbac: {rootPassword: "123456"}
  client: {secureTransport: true, existingSecret: client-tls, enableAuthentication: true}
  peer: {secureTransport: true, existingSecret: peer-tls}
backup:
  to: s3://bucket/shop
  recipients: [age1first, age1second]
  endpoint: https://objects.example
  region: north
  existingSecret: bucket
  interval: 5s
  full: 12h
  keep: 30d
autoCompactionMode: revision
autoCompactionRetention: 10000000
extraArgs: [--quota-backend-bytes=4GiB]
extraEnvVars: [{name: ETCD_LOG_LEVEL, value: warn}]
extraEnvVarsCM: settings
extraEnvVarsSecret: secret-settings
resizeJob: {podAnnotations: {sidecar.istio.io/inject: "false"}}
persistence: {labels: {kind: data}, annotations: {kind: data}, selector: {matchLabels: {kind: data}}}
persistentVolumeClaimRetentionPolicy: {enabled: true, whenScaled: Delete}
service:
  type: LoadBalancer
  nodePorts: {client: 30379}
  loadBalancerSourceRanges: [192.0.2.0/24]
  annotations: {kind: clients}
  headless: {annotations: {kind: members}}
networkPolicy:
  allowExternal: false
  extraIngress: [{from: [{namespaceSelector: {matchLabels: {team: shop}}}], ports: [{port: 2379}]}]
pdb: {minAvailable: 51%}
metrics:
  enabled: true
  serviceMonitor: {enabled: true, additionalLabels: {release: prometheus}, relabelings: [{targetLabel: team, replacement: shop}]}
  prometheusRule: {enabled: true, rules: [{alert: NoLeader, expr: etcd_server_has_leader == 0}]}
serviceAccount: {name: backup-writer, annotations: {role: writer}}
podLabels: {tier: store}
podAnnotations: {tier: store}
podAntiAffinityPreset: hard
nodeSelector: {disk: fast}
tolerations: [{key: store, operator: Exists}]
topologySpreadConstraints:
  - {maxSkew: 1, topologyKey: topology.kubernetes.io/zone, whenUnsatisfiable: DoNotSchedule, labelSelector: {matchLabels: {tier: store}}}
priorityClassName: important
updateStrategy: {type: OnDelete}
initContainers:
  - name: first
    image: first
    securityContext: &restricted
      {runAsNonRoot: true, allowPrivilegeEscalation: false, capabilities: {drop: [ALL]}, seccompProfile: {type: RuntimeDefault}}
sidecars: [{name: beside, image: beside, securityContext: *restricted}]
extraVolumes: [{name: extra, emptyDir: {}}]
extraVolumeMounts: [{name: extra, mountPath: /extra}]
