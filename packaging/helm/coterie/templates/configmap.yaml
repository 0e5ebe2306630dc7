{{- /* The number of nodes. In the pod template, it would make every scaling restart all pods. */ -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "coterie.name" . }}
  {{- include "coterie.metadata" . | nindent 2 }}
data:
  cluster-size: {{ quote .Values.replicaCount }}
