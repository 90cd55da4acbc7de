{{- /*
Members must be removed while their pods still run: afterwards the others may lack a majority. Helm changes nothing if
the Job fails. While a survivor is named, there is no majority to ask.

An unchanged list must not need a running member. An upgrade then starts no Job. A rollback and `helm template` cannot
look the installed list up, so their Job compares the lists itself.
*/ -}}
{{- if .Values.resizeJob.enabled }}
{{- $configMap := printf "%s-members" (include "sternpost.fullname" .) }}
{{- $previous := lookup "v1" "ConfigMap" .Release.Namespace $configMap | dig "data" "RESIZED_TO" "" }}
{{- $hooks := "pre-rollback" }}
{{- if and (not .Values.survivor) (or .Values.resizeJob.always (ne $previous (include "sternpost.members" .))) }}
{{- $hooks = "pre-upgrade,pre-rollback" }}
{{- end }}
{{- $annotations := dict "helm.sh/hook" $hooks "helm.sh/hook-delete-policy" "before-hook-creation,hook-succeeded" }}
{{- $labels := include "sternpost.releaseLabels" . | fromYaml | merge (dict "app.kubernetes.io/component" "resize") }}
{{- $peer := include "sternpost.peer" . | fromYaml }}
{{- $secret := include "sternpost.tlsSecret" $peer }}
apiVersion: batch/v1
kind: Job
metadata: {{- include "sternpost.metadata" (dict "root" . "suffix" "-resize" "labels" $labels "annotations" $annotations) | nindent 2 }}
spec:
  backoffLimit: 0
  {{- with .Values.resizeJob.activeDeadlineSeconds }}
  activeDeadlineSeconds: {{ int . }}
  {{- end }}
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
            {{- range $flag, $value := include "sternpost.peerTlsFlags" $peer | fromYaml }}
            - --{{ $flag }}{{ if kindIs "string" $value }}={{ $value }}{{ end }}
            {{- end }}
            {{- /* Tools that apply the output of `helm template` run the Job before the first installation too. */}}
            {{- if .Release.IsInstall }}
            - --if-present
            {{- end }}
          {{- /* Variables, because an image of 0.3.0 refuses unknown flags. A first installation has no ConfigMap or Secret yet. */}}
          env:
            {{- if not .Values.resizeJob.always }}
            - name: STERNPOST_RESIZE_PREVIOUS
              valueFrom:
                configMapKeyRef:
                  name: {{ quote $configMap }}
                  key: RESIZED_TO
                  optional: true
            {{- end }}
            {{- if include "sternpost.hasRoot" . }}
            {{- $rbac := .Values.auth.rbac }}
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
            optional: true
          {{- end }}
{{- end }}
