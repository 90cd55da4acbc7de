{{- if .Values.metrics.enabled }}
{{- $component := dict "app.kubernetes.io/component" "metrics" }}
apiVersion: v1
kind: Service
metadata: {{- include "sternpost.metadata" (dict "root" . "suffix" "-metrics" "labels" $component) | nindent 2 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "sternpost.memberLabels" . | nindent 4 }}
  ports:
    - name: metrics
      port: {{ .Values.containerPorts.metrics }}
      targetPort: metrics
{{- $monitor := .Values.metrics.serviceMonitor }}
{{- if $monitor.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata: {{- include "sternpost.metadata" (dict "root" . "labels" $monitor.additionalLabels) | nindent 2 }}
spec:
  selector:
    matchLabels: {{- include "sternpost.releaseLabels" . | fromYaml | merge (dict) $component | toYaml | nindent 6 }}
  endpoints:
    - port: metrics
      interval: {{ $monitor.interval }}
      {{- with $monitor.relabelings }}
      relabelings: {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
{{- $alerts := .Values.metrics.prometheusRule }}
{{- if $alerts.enabled }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata: {{- include "sternpost.metadata" (dict "root" . "labels" $alerts.additionalLabels) | nindent 2 }}
spec:
  {{- /* The chart's alerts.yml is a link to packaging/alerts.yml. */}}
  {{- $groups := (.Files.Get "alerts.yml" | fromYaml).groups | required "alerts.yml of the chart has no rules; is it still a link?" }}
  {{- with $alerts.rules }}
  {{- $groups = append $groups (dict "name" (printf "%s-extra" (include "sternpost.fullname" $)) "rules" .) }}
  {{- end }}
  groups: {{- toYaml $groups | nindent 4 }}
{{- end }}
{{- $dashboard := .Values.metrics.dashboard }}
{{- if ($dashboard).enabled }}
---
apiVersion: v1
kind: ConfigMap
metadata: {{- include "sternpost.metadata" (dict "root" . "suffix" "-dashboard" "labels" $dashboard.labels) | nindent 2 }}
data:
  {{- /* The chart's dashboard.json is a link to packaging/dashboard.json. */}}
  sternpost.json: {{ .Files.Get "dashboard.json" | mustFromJson | toJson | quote }}
{{- end }}
{{- end }}
