{{- if and (include "sternpost.hasRoot" .) (not .Values.auth.rbac.existingSecret) }}
{{- $earlier := lookup "v1" "Secret" .Release.Namespace (include "sternpost.fullname" .) }}
{{- $drawn := dig "data" "etcd-root-password" (randAlphaNum 24 | b64enc) $earlier }}
{{- /* The volumes outlive the release, and their data needs this password. */}}
{{- $annotations := dict "helm.sh/resource-policy" "keep" }}
apiVersion: v1
kind: Secret
metadata: {{- include "sternpost.metadata" (dict "root" . "annotations" $annotations) | nindent 2 }}
type: Opaque
{{- $given := .Values.auth.rbac.rootPassword | default "" }}
{{- if kindIs "float64" $given }}
{{- fail "auth.rbac.rootPassword is a number; put it in quotes" }}
{{- end }}
{{- $password := toString $given | b64enc | default $drawn }}
{{- if and $earlier.immutable (ne $password $drawn) }}
{{- fail (printf "the Secret %s is immutable; to change the root password, delete that Secret and upgrade again" $earlier.metadata.name) }}
{{- end }}
{{- /* `helm template` draws a new password each time, which must not overwrite the only copy of the first. */}}
{{- if or (not (or $given $earlier)) $earlier.immutable }}
immutable: true
{{- end }}
data:
  etcd-root-password: {{ quote $password }}
{{- end }}
