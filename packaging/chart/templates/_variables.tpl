{{- /* The variables of a member, by name. Empty ones are left out later. */ -}}

{{- define "sternpost.variables" -}}
{{- $client := .Values.auth.client -}}
{{- $peer := include "sternpost.peer" . | fromYaml -}}
{{- $ports := .Values.containerPorts -}}
{{- $host := printf "$(MY_POD_NAME).%s" (include "sternpost.domain" .) -}}
{{- $clientScheme := include "sternpost.scheme" $client -}}
{{- $peerScheme := include "sternpost.scheme" $peer -}}
ETCD_NAME: $(MY_POD_NAME)
ETCD_DATA_DIR: /var/lib/etcd/data
ETCD_REJOIN: "true"
ETCD_INITIAL_CLUSTER_TOKEN: {{ .Values.initialClusterToken | default (include "sternpost.token" .) | quote }}
ETCD_LISTEN_CLIENT_URLS: {{ $clientScheme }}://0.0.0.0:{{ $ports.client }}
ETCD_LISTEN_PEER_URLS: {{ $peerScheme }}://0.0.0.0:{{ $ports.peer }}
ETCD_LISTEN_METRICS_URLS: http://0.0.0.0:{{ $ports.metrics }}
ETCD_ADVERTISE_CLIENT_URLS: {{ $clientScheme }}://{{ $host }}:{{ $ports.client }}
ETCD_INITIAL_ADVERTISE_PEER_URLS: {{ $peerScheme }}://{{ $host }}:{{ $ports.peer }}
ETCD_LOG_LEVEL: {{ quote .Values.logLevel }}
ETCD_AUTO_COMPACTION_MODE: {{ quote .Values.autoCompactionMode }}
{{- /* As text, a large number from a file of values would have an exponent. */}}
{{- $retention := .Values.autoCompactionRetention }}
ETCD_AUTO_COMPACTION_RETENTION: {{ kindIs "string" $retention | ternary $retention (int64 $retention) | quote }}

{{- if include "sternpost.tlsSecret" $client }}
ETCD_CERT_FILE: /etc/sternpost/client/{{ $client.certFilename }}
ETCD_KEY_FILE: /etc/sternpost/client/{{ $client.certKeyFilename }}
{{- if $client.enableAuthentication }}
ETCD_CLIENT_CERT_AUTH: "true"
ETCD_TRUSTED_CA_FILE: /etc/sternpost/client/{{ $client.caFilename | default "ca.crt" }}
{{- end }}
{{- else if $client.secureTransport }}
ETCD_AUTO_TLS: "true"
{{- end }}

{{- if include "sternpost.setsEtcdctlVariables" . }}
{{- range $flag, $value := include "sternpost.etcdctlFlags" (dict "root" . "pod" "$(MY_POD_NAME)") | fromYaml }}
ETCDCTL_{{ upper $flag }}: {{ $value }}
{{- end }}
{{- end }}

{{- range $flag, $value := include "sternpost.peerTlsFlags" $peer | fromYaml }}
ETCD_{{ upper $flag | replace "-" "_" }}: {{ quote $value }}
{{- end }}
{{- /* The Job calls with the members' certificate, from a pod that the certificate does not name. A drawn CA signs no other. */}}
{{- $hasSkipFlag := contains "peer-skip-client-san-verification" (join " " .Values.extraArgs) }}
{{- if and (or .Values.resizeJob.enabled $peer.isDrawn) (include "sternpost.tlsSecret" $peer) (not $hasSkipFlag) }}
ETCD_PEER_SKIP_CLIENT_SAN_VERIFICATION: "true"
{{- end }}
{{- /* Another CA may sign clients' certificates too. That of the members is valid for each pod's host, and so for this one. */}}
{{- $namesMembers := regexMatch "peer-cert-allowed-|ETCD_PEER_CERT_ALLOWED_" (toJson (list .Values.extraArgs .Values.extraEnvVars)) }}
{{- if and (include "sternpost.tlsSecret" $peer) (not $peer.isDrawn) (not $namesMembers) }}
ETCD_PEER_CERT_ALLOWED_HOSTNAME: {{ $host }}
{{- end }}

{{- if .Values.backup.to }}
{{- range $name := list "to" "endpoint" "region" "interval" "full" "keep" }}
ETCD_BACKUP_{{ upper $name }}: {{ get $.Values.backup $name | quote }}
{{- end }}
{{- if .Values.backup.unencrypted }}
ETCD_BACKUP_UNENCRYPTED: "true"
{{- else }}
ETCD_BACKUP_RECIPIENTS: /etc/sternpost/backup/recipients
{{- end }}
{{- end }}
{{- end }}

{{- /* The token in use, or one that a restore drill in another namespace or Kubernetes cluster does not share. */ -}}
{{- define "sternpost.token" -}}
{{- $name := include "sternpost.fullname" . -}}
{{- $running := lookup "apps/v1" "StatefulSet" .Release.Namespace $name -}}
{{- $token := "" -}}
{{- range dig "spec" "template" "spec" "containers" list $running }}
{{- range .env }}
{{- if and (eq .name "ETCD_INITIAL_CLUSTER_TOKEN") (not $token) }}{{ $token = .value }}{{ end }}
{{- end }}
{{- end }}
{{- if $token }}
{{- $token }}
{{- else }}
{{- /* Who creates the namespace with the release may read namespaces. `helm template` finds neither. */}}
{{- $place := or (lookup "v1" "ConfigMap" .Release.Namespace "kube-root-ca.crt") (lookup "v1" "Namespace" "" "kube-system") }}
{{- compact (list .Release.Namespace $name (dig "metadata" "uid" "" $place | trunc 8)) | join "." }}
{{- end }}
{{- end }}

{{- /* The flags with which etcdctl reaches the member of its own pod, by name. Takes `root` and `pod`. */ -}}
{{- define "sternpost.etcdctlFlags" -}}
{{- $client := .root.Values.auth.client -}}
{{- $host := $client.secureTransport | ternary (printf "%s.%s" .pod (include "sternpost.domain" .root)) "localhost" -}}
endpoints: {{ include "sternpost.scheme" $client }}://{{ $host }}:{{ .root.Values.containerPorts.client }}
{{- if include "sternpost.tlsSecret" $client }}
cacert: /etc/sternpost/client/{{ $client.caFilename | default "ca.crt" }}
{{- if $client.enableAuthentication }}
cert: /etc/sternpost/client/{{ $client.certFilename }}
key: /etc/sternpost/client/{{ $client.certKeyFilename }}
{{- end }}
{{- else if $client.secureTransport }}
cacert: /var/lib/etcd/data/fixtures/client/cert.pem
{{- end }}
{{- end }}

{{- /* Empty for false. By default, the pods get the variables only if etcdctl's own defaults miss the member. */ -}}
{{- define "sternpost.setsEtcdctlVariables" -}}
{{- $needed := or .Values.auth.client.secureTransport (ne (int .Values.containerPorts.client) 2379) -}}
{{- $choice := toString .Values.etcdctlVariables -}}
{{- if or (eq $choice "true") (and $needed (ne $choice "false")) }}true{{ end -}}
{{- end }}
