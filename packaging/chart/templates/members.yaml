{{- /*
A container reads these variables at each start. They are not in the pod's template, so a new size restarts no pod, and
no pod that has lost its volume starts with the list of an earlier size.
*/ -}}
apiVersion: v1
kind: ConfigMap
metadata: {{- include "sternpost.metadata" (dict "root" . "suffix" "-members") | nindent 2 }}
data:
  ETCD_INITIAL_CLUSTER: {{ include "sternpost.members" . | quote }}
  ETCD_FORCE_NEW_CLUSTER_ON: {{ quote .Values.survivor }}
  {{- /* For the next Job. A survivor drops the other members, so that Job must add them even to an unchanged list. */}}
  {{- if not .Values.survivor }}
  RESIZED_TO: {{ include "sternpost.members" . | quote }}
  {{- end }}
