{{- /* The StatefulSet's templates for claims, which Kubernetes does not let an upgrade change. */ -}}

{{- define "sternpost.claims" -}}
{{- $volume := .Values.persistence -}}
{{- if $volume.enabled -}}
- metadata:
    name: data
    {{- with $volume.labels }}
    labels: {{- toYaml . | nindent 10 }}
    {{- end }}
    {{- with $volume.annotations }}
    annotations: {{- toYaml . | nindent 10 }}
    {{- end }}
  spec:
    accessModes: {{- toYaml $volume.accessModes | nindent 10 }}
    resources:
      requests:
        storage: {{ quote $volume.size }}
    {{- with $volume.storageClass | default .Values.global.defaultStorageClass | default .Values.global.storageClass }}
    storageClassName: {{ eq . "-" | ternary "" . | quote }}
    {{- end }}
    {{- with $volume.selector }}
    selector: {{- toYaml . | nindent 10 }}
    {{- end }}
{{- end }}
{{- end }}

{{- /* The apiserver adds defaults and respells sizes, so the stored templates cannot be compared with rendered ones. */ -}}
{{- define "sternpost.claimsChecksum" -}}
{{ include "sternpost.claims" . | fromYamlArray | toJson | sha256sum }}
{{- end }}
