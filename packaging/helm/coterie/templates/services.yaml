{{- /* The Services: for any ready node, for the nodes' names, and for the leader. */ -}}
{{- $name := include "coterie.name" . -}}
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  {{- include "coterie.metadata" . | nindent 2 }}
  {{- with .Values.service.annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ .Values.service.type }}
  selector:
    {{- include "coterie.nodeLabels" . | nindent 4 }}
  ports:
    {{- include "coterie.servicePorts" . | nindent 4 }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  {{- include "coterie.metadata" . | nindent 2 }}
    app.kubernetes.io/component: node
spec:
  clusterIP: None
  # Nodes must find each other in order to become ready.
  publishNotReadyAddresses: true
  selector:
    {{- include "coterie.nodeLabels" . | nindent 4 }}
  ports:
    {{- include "coterie.servicePorts" . | nindent 4 }}
    - {name: monitoring, port: 9121, targetPort: monitoring}
{{- if .Values.leaderService.enabled }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-leader
  {{- include "coterie.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "coterie.nodeLabels" . | nindent 4 }}
    coterie/leader: "true"
  ports:
    {{- include "coterie.servicePorts" . | nindent 4 }}
{{- end }}
