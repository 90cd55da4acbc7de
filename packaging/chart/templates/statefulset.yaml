{{- $fullname := include "sternpost.fullname" . }}
{{- $memberLabels := include "sternpost.memberLabels" . | fromYaml }}
{{- $recipients := include "sternpost.recipients" . }}
{{- $annotations := dict "checksum/claims" (include "sternpost.claimsChecksum" .) }}
{{- $sides := dict "client" .Values.auth.client "peer" (include "sternpost.peer" . | fromYaml) }}
{{- $replaced := dict }}
{{- range .Values.extraEnvVars }}{{ $_ := set $replaced .name true }}{{ end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata: {{- include "sternpost.metadata" (dict "root" . "annotations" $annotations) | nindent 2 }}
spec:
  replicas: {{ .Values.replicaCount }}
  serviceName: {{ $fullname }}-headless
  {{- /* No member is ready before the others run. */}}
  podManagementPolicy: Parallel
  {{- with .Values.updateStrategy }}
  updateStrategy: {{- toYaml . | nindent 4 }}
  {{- end }}
  {{- if .Values.persistentVolumeClaimRetentionPolicy.enabled }}
  persistentVolumeClaimRetentionPolicy: {{- omit .Values.persistentVolumeClaimRetentionPolicy "enabled" | toYaml | nindent 4 }}
  {{- end }}
  selector:
    matchLabels: {{- toYaml $memberLabels | nindent 6 }}
  template:
    metadata:
      labels: {{- merge (dict) $memberLabels (.Values.podLabels | default dict) (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        kubectl.kubernetes.io/default-container: etcd
        {{- with $recipients }}
        checksum/recipients: {{ sha256sum . | quote }}
        {{- end }}
        {{- /* Only a start applies a changed password. The function is scrypt, so the result is no quick way to test guesses. */}}
        {{- with .Values.auth.rbac.rootPassword }}
        checksum/root-password: {{ derivePassword 1 "basic" (toString .) $.Release.Namespace $fullname | quote }}
        {{- end }}
        {{- with .Values.podAnnotations }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
    spec:
      {{- include "sternpost.podSettings" . | nindent 6 }}
      serviceAccountName: {{ include "sternpost.serviceAccount" . | quote }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- $ownNode := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" $memberLabels) }}
      {{- if .Values.affinity }}
      affinity: {{- toYaml .Values.affinity | nindent 8 }}
      {{- else if eq .Values.podAntiAffinityPreset "hard" }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution: {{- list $ownNode | toYaml | nindent 12 }}
      {{- else if .Values.podAntiAffinityPreset }}
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm: {{- toYaml $ownNode | nindent 16 }}
      {{- end }}
      {{- with .Values.topologySpreadConstraints }}
      topologySpreadConstraints: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.initContainers }}
      initContainers: {{- toYaml . | nindent 8 }}
      {{- end }}
      containers:
        - name: etcd
          {{- include "sternpost.containerSettings" . | nindent 10 }}
          command: [/usr/local/bin/sternpost]
          {{- with .Values.extraArgs }}
          args: {{- toYaml . | nindent 12 }}
          {{- end }}
          envFrom:
            - configMapRef:
                name: {{ $fullname }}-members
            {{- with .Values.extraEnvVarsCM }}
            - configMapRef:
                name: {{ quote . }}
            {{- end }}
            {{- range compact (list .Values.backup.existingSecret .Values.extraEnvVarsSecret) }}
            - secretRef:
                name: {{ quote . }}
            {{- end }}
          env:
            - name: MY_POD_NAME
              valueFrom:
                fieldRef:
                  fieldPath: metadata.name
            {{- if and (include "sternpost.hasRoot" .) (not (hasKey $replaced "ETCD_ROOT_PASSWORD")) }}
            {{- $rbac := .Values.auth.rbac }}
            - name: ETCD_ROOT_PASSWORD
              valueFrom:
                secretKeyRef:
                  name: {{ $rbac.existingSecret | default $fullname | quote }}
                  key: {{ and $rbac.existingSecret $rbac.existingSecretPasswordKey | default "etcd-root-password" | quote }}
            {{- end }}
            {{- range $name, $value := include "sternpost.variables" . | fromYaml }}
            {{- if and $value (not (hasKey $replaced $name)) }}
            - name: {{ $name }}
              value: {{ quote $value }}
            {{- end }}
            {{- end }}
            {{- with .Values.extraEnvVars }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            {{- range $name := list "client" "peer" "metrics" }}
            - name: {{ $name }}
              containerPort: {{ get $.Values.containerPorts $name }}
            {{- end }}
          {{- range $probe, $path := dict "livenessProbe" "/livez" "readinessProbe" "/readyz" }}
          {{- $settings := get $.Values $probe }}
          {{- if $settings.enabled }}
          {{ $probe }}:
            httpGet:
              path: {{ $path }}
              port: metrics
            {{- omit $settings "enabled" | toYaml | nindent 12 }}
          {{- end }}
          {{- end }}
          {{- with .Values.resources }}
          resources: {{- toYaml . | nindent 12 }}
          {{- end }}
          volumeMounts:
            - name: data
              mountPath: /var/lib/etcd
            - name: tmp
              mountPath: /tmp
            {{- range $side, $tls := $sides }}
            {{- if include "sternpost.tlsSecret" $tls }}
            - name: {{ $side }}-tls
              mountPath: /etc/sternpost/{{ $side }}
              readOnly: true
            {{- end }}
            {{- end }}
            {{- if $recipients }}
            - name: recipients
              mountPath: /etc/sternpost/backup
              readOnly: true
            {{- end }}
            {{- with .Values.extraVolumeMounts }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
        {{- with .Values.sidecars }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
      volumes:
        - name: tmp
          emptyDir: {}
        {{- if not .Values.persistence.enabled }}
        - name: data
          emptyDir: {}
        {{- end }}
        {{- range $side, $tls := $sides }}
        {{- with include "sternpost.tlsSecret" $tls }}
        - name: {{ $side }}-tls
          secret:
            secretName: {{ quote . }}
        {{- end }}
        {{- end }}
        {{- if $recipients }}
        - name: recipients
          configMap:
            name: {{ $fullname }}-recipients
        {{- end }}
        {{- with .Values.extraVolumes }}
        {{- toYaml . | nindent 8 }}
        {{- end }}
  {{- with include "sternpost.claims" . }}
  volumeClaimTemplates: {{- nindent 4 . }}
  {{- end }}
