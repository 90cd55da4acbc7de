{{- /* Names, labels and URLs. They are those of Bitnami's chart, so that clients and selectors stay valid. */ -}}

{{- define "sternpost.name" -}}
{{ .Values.nameOverride | default "etcd" }}
{{- end }}

{{- define "sternpost.fullname" -}}
{{- $name := include "sternpost.name" . -}}
{{ .Values.fullnameOverride | default (contains $name .Release.Name | ternary .Release.Name (printf "%s-%s" .Release.Name $name)) }}
{{- end }}

{{- define "sternpost.releaseLabels" -}}
app.kubernetes.io/name: {{ include "sternpost.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{- define "sternpost.memberLabels" -}}
{{ include "sternpost.releaseLabels" . }}
app.kubernetes.io/component: etcd
{{- end }}

{{- /* The metadata of an object. Takes `root`, and optionally `suffix` or `name`, `labels` and `annotations`. */ -}}
{{- define "sternpost.metadata" -}}
{{- $root := .root -}}
{{- $standard := include "sternpost.memberLabels" $root | fromYaml -}}
{{- $_ := set $standard "app.kubernetes.io/managed-by" $root.Release.Service -}}
{{- $_ := set $standard "helm.sh/chart" (printf "%s-%s" $root.Chart.Name $root.Chart.Version | replace "+" "_") -}}
name: {{ .name | default (print (include "sternpost.fullname" $root) (.suffix | default "")) | quote }}
namespace: {{ $root.Release.Namespace | quote }}
labels: {{- merge (dict) (.labels | default dict) $standard ($root.Values.commonLabels | default dict) | toYaml | nindent 2 }}
{{- with merge (dict) (.annotations | default dict) ($root.Values.commonAnnotations | default dict) }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* A pod's host is POD.DOMAIN. */ -}}
{{- define "sternpost.domain" -}}
{{ include "sternpost.fullname" . }}-headless.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- /* Takes auth.client, or the result of sternpost.peer. */ -}}
{{- define "sternpost.scheme" -}}
{{ if .secureTransport }}https{{ else }}http{{ end }}
{{- end }}

{{- /* All members, as in --initial-cluster. */ -}}
{{- define "sternpost.members" -}}
{{- $members := list -}}
{{- $scheme := include "sternpost.scheme" (include "sternpost.peer" . | fromYaml) -}}
{{- range $ordinal := until (int .Values.replicaCount) -}}
{{- $pod := printf "%s-%d" (include "sternpost.fullname" $) $ordinal -}}
{{- $url := printf "%s://%s.%s:%d" $scheme $pod (include "sternpost.domain" $) (int $.Values.containerPorts.peer) -}}
{{- $members = append $members (printf "%s=%s" $pod $url) -}}
{{- end -}}
{{ join "," $members }}
{{- end }}

{{- define "sternpost.image" -}}
{{- $image := .Values.image -}}
{{- with .Values.global.imageRegistry | default $image.registry }}{{ . }}/{{ end -}}
{{ $image.repository }}{{ if $image.digest }}@{{ $image.digest }}{{ else }}:{{ $image.tag | default .Chart.AppVersion }}{{ end }}
{{- end }}

{{- /* The default name is local. At the public registries, a stranger could register the name `sternpost`. */ -}}
{{- define "sternpost.pullPolicy" -}}
{{- $unpublished := regexMatch `^(localhost/|(ghcr|docker|index\.docker|registry-1\.docker)\.io/)?sternpost/` (include "sternpost.image" .) -}}
{{ ternary "Never" .Values.image.pullPolicy $unpublished }}
{{- end }}

{{- /* Not empty if the cluster gets a root password. Older values for Bitnami's chart say `enabled`. */ -}}
{{- define "sternpost.hasRoot" -}}
{{- $rbac := .Values.auth.rbac -}}
{{ if get $rbac (hasKey $rbac "enabled" | ternary "enabled" "create") }}true{{ end }}
{{- end }}

{{- define "sternpost.serviceAccount" -}}
{{- $account := .Values.serviceAccount -}}
{{ $account.name | default ($account.create | ternary (include "sternpost.fullname" .) "default") }}
{{- end }}
