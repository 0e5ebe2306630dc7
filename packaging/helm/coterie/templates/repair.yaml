{{- /* The Job that lets an upgrade replace all pods if none is ready. It is no hook, since it must run while Helm waits for them. */ -}}
{{- $name := include "coterie.name" . }}
{{- $nodes := lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
{{- if and $nodes (not ($nodes.status).readyReplicas) (include "coterie.checks" (list . "checkPods")) }}
{{- $metadata := printf "name: %s-repair\n%s" $name (include "coterie.metadata" .) }}
{{ include "coterie.account" (list $metadata (include "coterie.inspectingRules" (list . "get" "delete"))) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  # A Job can't be changed, so each revision has its own.
  name: {{ $name }}-repair-{{ .Release.Revision }}
  {{- include "coterie.metadata" . | nindent 2 }}
spec:
  activeDeadlineSeconds: 900
  template:
    {{- include "coterie.inspectingPod" (list . "repair") | nindent 4 }}
{{- end }}
