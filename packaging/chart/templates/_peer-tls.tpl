{{- /* TLS between the members. */ -}}

{{- define "sternpost.drawnPeerSecret" -}}
{{ include "sternpost.fullname" . }}-peer-tls
{{- end }}

{{- /*
The scheme of the peer URLs that the members have stored already; empty for a new cluster. After an uninstallation,
the kept Secret or a claim tells of earlier members. A claim for a restore is made by hand, and lacks their labels.
*/ -}}
{{- define "sternpost.storedPeerScheme" -}}
{{- $name := include "sternpost.fullname" . -}}
{{- $members := lookup "v1" "ConfigMap" .Release.Namespace (print $name "-members") | dig "data" "ETCD_INITIAL_CLUSTER" "" -}}
{{- if $members -}}
{{ regexFind "=https?://" $members | trimPrefix "=" | trimSuffix "://" }}
{{- else if lookup "v1" "Secret" .Release.Namespace (include "sternpost.drawnPeerSecret" .) -}}
https
{{- else -}}
{{- $claim := lookup "v1" "PersistentVolumeClaim" .Release.Namespace (printf "data-%s-0" $name) -}}
{{- if eq (dig "metadata" "labels" "app.kubernetes.io/component" "" $claim) "etcd" }}http{{ end -}}
{{- end -}}
{{- end }}

{{- /* auth.peer, with `auto` decided, and with the chart's own Secret if there are no other certificates. */ -}}
{{- define "sternpost.peer" -}}
{{- $peer := deepCopy .Values.auth.peer -}}
{{- $hasCertificates := not (empty (or $peer.existingSecret $peer.useAutoTLS)) -}}
{{- if eq (toString $peer.secureTransport) "auto" -}}
{{- $_ := set $peer "secureTransport" (or $hasCertificates (ne (include "sternpost.storedPeerScheme" .) "http")) -}}
{{- end -}}
{{- if and $peer.secureTransport (not $hasCertificates) -}}
{{- $peer = dict "isDrawn" true "secureTransport" true "existingSecret" (include "sternpost.drawnPeerSecret" .) "certFilename" "cert.pem" "certKeyFilename" "key.pem" -}}
{{- end -}}
{{ toYaml $peer }}
{{- end }}

{{- /* The flags, by name. Takes the result of sternpost.peer. */ -}}
{{- define "sternpost.peerTlsFlags" -}}
{{- if include "sternpost.tlsSecret" . }}
peer-cert-file: /etc/sternpost/peer/{{ .certFilename }}
peer-key-file: /etc/sternpost/peer/{{ .certKeyFilename }}
peer-trusted-ca-file: /etc/sternpost/peer/{{ .caFilename | default "ca.crt" }}
{{- else if .secureTransport }}
peer-auto-tls: true
{{- end }}
{{- end }}
