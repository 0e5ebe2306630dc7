{{- /* The hook that keeps an upgrade from taking the majority away. It skips rollbacks, since Helm leaves a refused one pending. */ -}}
{{- if include "coterie.checks" (list . "checkPods") }}
{{- $metadata := include "coterie.hookMetadata" (list . "check-pods" "pre-upgrade" 0) }}
{{ include "coterie.account" (list $metadata (include "coterie.inspectingRules" (list . "get"))) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coterie.hookMetadata" (list . "check-pods" "pre-upgrade" 2) | nindent 2 }}
spec:
  backoffLimit: 0
  activeDeadlineSeconds: 600
  template:
    {{- include "coterie.inspectingPod" (list . "check-pods") | nindent 4 }}
{{- end }}
