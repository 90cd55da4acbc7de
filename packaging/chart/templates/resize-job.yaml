{{- /*
Members must be removed while their pods still run: afterwards the others may lack a majority. Helm changes nothing if
the Job fails. While a survivor is named, there is no majority to ask.
*/ -}}
{{- if .Values.resizeJob.enabled }}
{{- $hooks := empty .Values.survivor | ternary "pre-upgrade,pre-rollback" "pre-rollback" }}
{{- $annotations := dict "helm.sh/hook" $hooks "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $labels := include "sternpost.releaseLabels" . | fromYaml | merge (dict "app.kubernetes.io/component" "resize") }}
{{- $secret := include "sternpost.tlsSecret" .Values.auth.peer }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "sternpost.metadata" (dict "root" . "suffix" "-resize" "labels" $labels "annotations" $annotations) | nindent 2 }}
spec:
  backoffLimit: 0
  template:
    metadata:
      labels: {{- merge (dict) $labels (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.resizeJob.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      {{- include "sternpost.podSettings" . | nindent 6 }}
      restartPolicy: Never
      containers:
        - name: resize
          {{- include "sternpost.containerSettings" . | nindent 10 }}
          command: [/usr/local/bin/sternpost, resize]
          args:
            {{- /* A rollback to this revision would arm the survivor again. The unknown flag fails the Job. */}}
            {{- if .Values.survivor }}
            - --this-revision-names-a-survivor-so-roll-back-to-another
            {{- end }}
            - {{ include "sternpost.members" . | quote }}
            - --timeout={{ .Values.resizeJob.timeout }}
            {{- range $flag, $value := include "sternpost.peerTlsFlags" . | fromYaml }}
            - --{{ $flag }}{{ if kindIs "string" $value }}={{ $value }}{{ end }}
            {{- end }}
            {{- /* Tools that apply the output of `helm template` run the Job before the first installation too. */}}
            {{- if .Release.IsInstall }}
            - --if-present
            {{- end }}
          {{- /* Variables, because an image of 0.3.0 refuses unknown flags. A first installation has no Secret yet. */}}
          {{- if include "sternpost.hasRoot" . }}
          {{- $rbac := .Values.auth.rbac }}
          env:
            - name: ROOT_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ $rbac.existingSecret | default (include "sternpost.fullname" .) | quote }}
                  key: {{ and $rbac.existingSecret $rbac.existingSecretPasswordKey | default "etcd-root-password" | quote }}
                  optional: true
            - name: ETCDCTL_USER
              value: root:$(ROOT_PASSWORD)
          {{- end }}
          resources:
            requests: {cpu: 10m, memory: 64Mi}
            limits: {cpu: 500m, memory: 64Mi}
          {{- if $secret }}
          volumeMounts:
            - name: peer-tls
              mountPath: /etc/sternpost/peer
              readOnly: true
      volumes:
        - name: peer-tls
          secret:
            secretName: {{ quote $secret }}
          {{- end }}
{{- end }}
