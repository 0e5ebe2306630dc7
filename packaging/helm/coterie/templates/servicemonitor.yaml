{{- /* Has Prometheus scrape every node, as a user who may only run INFO. */ -}}
{{- if .Values.serviceMonitor.enabled }}
{{- $name := include "coterie.name" . }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ $name }}
  {{- merge (include "coterie.metadata" . | fromYaml) (dict "labels" .Values.serviceMonitor.labels) | toYaml | nindent 2 }}
spec:
  # The alert rules take each job in a namespace for one cluster.
  jobLabel: app.kubernetes.io/instance
  selector:
    matchLabels:
      {{- include "coterie.nodeLabels" . | nindent 6 }}
  endpoints:
    - port: monitoring
      path: /metrics
      interval: {{ .Values.serviceMonitor.interval }}
      basicAuth:
        username: {name: {{ $name }}-metrics, key: username}
        password: {name: {{ include "coterie.secret" . | quote }}, key: metrics-password}
---
# A ServiceMonitor takes even the user's name only from a Secret.
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}-metrics
  {{- include "coterie.metadata" . | nindent 2 }}
data:
  username: {{ b64enc "metrics" }}
{{- end }}
