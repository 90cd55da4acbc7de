{{- /* Refuses values that cannot work, and those of Bitnami's chart whose silent loss would cost data. */ -}}
{{- $fullname := include "sternpost.fullname" . -}}

{{- if not (has (toString .Values.replicaCount) (list "1" "3" "5")) }}
{{- fail "replicaCount must be 1, 3 or 5" }}
{{- end }}

{{- /* The apiserver would refuse the StatefulSet only after the Job has changed the members. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $fullname }}
{{- $claims := include "sternpost.claimsChecksum" $ }}
{{- $keepsClaims := eq $claims (dig "metadata" "annotations" "checksum/claims" $claims .) }}
{{- $keepsSelector := deepEqual .spec.selector.matchLabels (include "sternpost.memberLabels" $ | fromYaml) }}
{{- if and (ne (int .spec.replicas) (int $.Values.replicaCount)) (not (and $keepsClaims $keepsSelector)) }}
{{- fail "a StatefulSet cannot change its persistence or nameOverride; change replicaCount without them" }}
{{- end }}
{{- end }}

{{- $adaptation := include "sternpost.openshiftAdaptation" . }}
{{- if not (has $adaptation (list "auto" "force" "disabled")) }}
{{- fail "global.compatibility.openshift.adaptSecurityContext must be auto, force or disabled" }}
{{- end }}

{{- if gt (len $fullname) 52 }}
{{- fail (printf "the name %s has more than the 52 characters of a StatefulSet; set fullnameOverride" $fullname) }}
{{- end }}

{{- $peerChoice := .Values.auth.peer.secureTransport }}
{{- if and (kindIs "string" $peerChoice) (ne (toString $peerChoice) "auto") }}
{{- fail "auth.peer.secureTransport must be auto, true or false" }}
{{- end }}

{{- range $side, $tls := dict "client" .Values.auth.client "peer" (include "sternpost.peer" . | fromYaml) }}
{{- if and $tls.secureTransport (eq (empty $tls.existingSecret) (not $tls.useAutoTLS)) }}
{{- fail (printf "auth.%s.secureTransport needs either existingSecret or useAutoTLS" $side) }}
{{- end }}
{{- if and (not $tls.secureTransport) (or $tls.existingSecret $tls.useAutoTLS) }}
{{- fail (printf "the certificates of auth.%s have no effect without secureTransport" $side) }}
{{- end }}
{{- if and $tls.enableAuthentication (not $tls.existingSecret) }}
{{- fail (printf "auth.%s.enableAuthentication needs secureTransport and existingSecret" $side) }}
{{- end }}
{{- end }}

{{- if and (not (include "sternpost.hasRoot" .)) (eq (toString .Values.auth.rbac.allowNoneAuthentication) "false") }}
{{- fail "auth.rbac.allowNoneAuthentication=false needs auth.rbac.create" }}
{{- end }}

{{- if and (not (include "sternpost.hasRoot" .)) (or .Values.auth.rbac.rootPassword .Values.auth.rbac.existingSecret) }}
{{- fail "a root password has no effect while auth.rbac.create or auth.rbac.enabled is false" }}
{{- end }}

{{- with .Values.backup }}
{{- if and .to (eq (empty .recipients) (not .unencrypted)) }}
{{- fail "backup.to needs either backup.recipients or backup.unencrypted" }}
{{- end }}
{{- if and (not .to) (or .recipients .endpoint .region .existingSecret) }}
{{- fail "the values of backup have no effect without backup.to" }}
{{- end }}
{{- end }}

{{- with .Values.survivor }}
{{- if not (contains (printf ",%s=" (toString .)) (printf ",%s" (include "sternpost.members" $))) }}
{{- fail (printf "survivor must be the name of a pod, such as %s-0" $fullname) }}
{{- end }}
{{- end }}

{{- with .Values.metrics }}
{{- if and (not .enabled) (or .serviceMonitor.enabled .prometheusRule.enabled) }}
{{- fail "metrics.serviceMonitor and metrics.prometheusRule need metrics.enabled" }}
{{- end }}
{{- if and (not .enabled) (.dashboard).enabled }}
{{- fail "metrics.dashboard needs metrics.enabled" }}
{{- end }}
{{- if (.podMonitor).enabled }}
{{- fail "this chart has metrics.serviceMonitor in place of metrics.podMonitor" }}
{{- end }}
{{- end }}

{{- if contains "bitnami" .Values.image.repository }}
{{- fail "image.repository names an image of Bitnami, and this chart needs Sternpost's" }}
{{- end }}
{{- if or (.Values.disasterRecovery).enabled (.Values.startFromSnapshot).enabled }}
{{- fail "this chart lacks disasterRecovery and startFromSnapshot; docs/start/helm.md#backup-and-restore shows backup and restore" }}
{{- end }}
{{- if or .Values.configuration .Values.existingConfigmap .Values.command .Values.args }}
{{- fail "this chart lacks configuration, existingConfigmap, command and args; use extraArgs or extraEnvVars" }}
{{- end }}
