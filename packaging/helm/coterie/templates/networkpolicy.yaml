{{- /* Who may connect to the nodes. */ -}}
{{- $policy := .Values.networkPolicy | default dict }}
{{- if $policy.enabled }}
{{- if not (and (hasKey $policy "clients") (hasKey $policy "monitoring")) }}
{{- fail "Set networkPolicy.clients and networkPolicy.monitoring. With --reuse-values, they may have no defaults." }}
{{- end }}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "coterie.name" . }}
  {{- include "coterie.metadata" . | nindent 2 }}
spec:
  podSelector:
    matchLabels:
      {{- include "coterie.nodeLabels" . | nindent 6 }}
  policyTypes: [Ingress]
  ingress:
    # The other nodes, hooks and backups.
    - from:
        - podSelector:
            matchLabels:
              {{- include "coterie.releaseLabels" . | nindent 14 }}
    {{- /* A rule with an empty "from" would admit everybody. */}}
    {{- with $policy.clients }}
    - from: {{ toJson . }}
      ports:
        - {port: 6379}
        {{- if $.Values.api.enabled }}
        - {port: 8080}
        {{- end }}
    {{- end }}
    {{- with $policy.monitoring }}
    - from: {{ toJson . }}
      ports:
        - {port: 9121}
    {{- end }}
{{- end }}
