{{- /* The passwords and the cluster secret, which are generated once. */ -}}
{{- if not .Values.auth.existingSecret }}
{{- $name := include "coterie.name" . }}
{{- $kept := (lookup "v1" "Secret" .Release.Namespace $name).data | default dict }}
apiVersion: v1
kind: Secret
metadata:
  name: {{ $name }}
  {{- include "coterie.metadata" . | nindent 2 }}
  annotations:
    # Like the volumes, it is still there for a new installation.
    helm.sh/resource-policy: keep
{{- /* Without a view of the cluster, where even an empty list has fields, each rendering would replace the secrets in use. */}}
{{- if not (or $kept (lookup "v1" "Secret" .Release.Namespace "")) }}
immutable: true
{{- end }}
data:
  {{- range list "password" "cluster-secret" "metrics-password" }}
  {{ . }}: {{ get $kept . | default (randAlphaNum 43 | b64enc) | quote }}
  {{- end }}
{{- end }}
