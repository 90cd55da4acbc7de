{{- /* A CA of this release's own signs one certificate for all members. The CA's key is not kept. */ -}}
{{- $peer := include "sternpost.peer" . | fromYaml }}
{{- if $peer.isDrawn }}
{{- $hosts := print "*." (include "sternpost.domain" .) }}
{{- $earlier := lookup "v1" "Secret" .Release.Namespace $peer.existingSecret }}
{{- if and $earlier (ne (dig "metadata" "annotations" "certificate/hosts" $hosts $earlier) $hosts) }}
{{- fail (printf "the Secret %s is for another clusterDomain; use that one, or delete the Secret and the claims for a new cluster" $peer.existingSecret) }}
{{- end }}
{{- $data := $earlier.data }}
{{- if not $data }}
{{- if and (eq (toString .Values.auth.peer.secureTransport) "auto") (include "sternpost.storedPeerScheme" .) }}
{{- fail (printf "the members use TLS, and the Secret %s is missing; give their auth.peer values again, or set auth.peer.secureTransport=true for a new certificate and then delete all pods" $peer.existingSecret) }}
{{- end }}
{{- /* Nothing renews them, and an expiry would stop the cluster. */}}
{{- $days := 36500 }}
{{- $ca := genCA (print $peer.existingSecret "-ca") $days }}
{{- $own := genSignedCert $peer.existingSecret nil (list $hosts) $days $ca }}
{{- $data = dict "cert.pem" (b64enc $own.Cert) "key.pem" (b64enc $own.Key) "ca.crt" (b64enc $ca.Cert) }}
{{- end }}
{{- /* The volumes outlive the release, and their members have https:// URLs. */}}
{{- $annotations := dict "helm.sh/resource-policy" "keep" "certificate/hosts" $hosts }}
apiVersion: v1
kind: Secret
metadata: {{- include "sternpost.metadata" (dict "root" . "name" $peer.existingSecret "annotations" $annotations) | nindent 2 }}
type: Opaque
{{- /* `helm template` draws a new CA each time. Pods would load it at different moments, and refuse each other. */}}
immutable: true
data: {{- toYaml $data | nindent 2 }}
{{- end }}
