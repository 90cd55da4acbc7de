{{- /* What the pods of the members and the pod of the Job share. */ -}}

{{- define "sternpost.podSettings" -}}
automountServiceAccountToken: false
{{- /* A Service called etcd would add variables such as ETCD_PORT. */}}
enableServiceLinks: false
{{- with concat (.Values.global.imagePullSecrets | default list) (.Values.image.pullSecrets | default list) }}
imagePullSecrets:
  {{- range . }}
  - name: {{ if kindIs "string" . }}{{ quote . }}{{ else }}{{ quote .name }}{{ end }}
  {{- end }}
{{- end }}
{{- if .Values.podSecurityContext.enabled }}
securityContext: {{- include "sternpost.securityContext" (dict "root" . "context" .Values.podSecurityContext) | nindent 2 }}
{{- end }}
{{- with .Values.nodeSelector }}
nodeSelector: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.tolerations }}
tolerations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- end }}

{{- define "sternpost.containerSettings" -}}
image: {{ include "sternpost.image" . | quote }}
imagePullPolicy: {{ include "sternpost.pullPolicy" . }}
terminationMessagePolicy: FallbackToLogsOnError
{{- if .Values.containerSecurityContext.enabled }}
securityContext: {{- include "sternpost.securityContext" (dict "root" . "context" .Values.containerSecurityContext) | nindent 2 }}
{{- end }}
{{- end }}

{{- define "sternpost.openshiftAdaptation" -}}
{{ ((.Values.global.compatibility).openshift).adaptSecurityContext | default "auto" }}
{{- end }}

{{- /* Takes `root` and `context`. OpenShift assigns ids from the namespace's range, and refuses a pod that names others. */ -}}
{{- define "sternpost.securityContext" -}}
{{- $context := omit .context "enabled" -}}
{{- $adaptation := include "sternpost.openshiftAdaptation" .root -}}
{{- $isOpenShift := .root.Capabilities.APIVersions.Has "security.openshift.io/v1" -}}
{{- if or (eq $adaptation "force") (and (eq $adaptation "auto") $isOpenShift) -}}
{{- $context = omit $context "runAsUser" "runAsGroup" "fsGroup" -}}
{{- end -}}
{{ toYaml $context }}
{{- end }}

{{- /* The name of the Secret with certificates, if one is mounted. Takes auth.client, or the result of sternpost.peer. */ -}}
{{- define "sternpost.tlsSecret" -}}
{{ if and .secureTransport (not .useAutoTLS) }}{{ .existingSecret }}{{ end }}
{{- end }}

{{- define "sternpost.recipients" -}}
{{- $recipients := .Values.backup.recipients -}}
{{ if kindIs "string" $recipients }}{{ trim $recipients }}{{ else }}{{ join "\n" $recipients }}{{ end }}
{{- end }}
