{{- /* The rules of alerts.yml, limited to this release's nodes so that two releases don't alert for each other. */ -}}
{{- $settings := .Values.prometheusRule | default dict }}
{{- if $settings.enabled }}
{{- if not .Values.serviceMonitor.enabled }}
{{- fail "prometheusRule.enabled needs serviceMonitor.enabled." }}
{{- end }}
{{- $selector := printf "{namespace=%q,job=%q}" .Release.Namespace .Release.Name }}
{{- $disabled := $settings.disabledAlerts | default list }}
{{- $unknown := $disabled }}
{{- $rules := list }}
{{- range (first (.Files.Get "alerts.yml" | fromYaml).groups).rules }}
{{- $expression := regexReplaceAll "\\b(up|(coterie|redis)_\\w+)\\b" .expr (printf "${1}%s" $selector) | replace "}{" "," }}
{{- /* These two need not guess from recent scrapes which targets there should be. */}}
{{- $exact := dict "CoterieNotScraped" (printf "up%s == 0" $selector) "CoterieClusterDown" (printf "absent(coterie_ready%s)" $selector) }}
{{- if not (has .alert $disabled) }}
{{- $rules = append $rules (set . "expr" (get $exact .alert | default $expression)) }}
{{- end }}
{{- $unknown = without $unknown .alert }}
{{- end }}
{{- with $unknown }}
{{- fail (printf "prometheusRule.disabledAlerts names %s, which is not in alerts.yml." (first .)) }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "coterie.name" . }}
  {{- merge (include "coterie.metadata" . | fromYaml) (dict "labels" ($settings.labels | default dict)) | toYaml | nindent 2 }}
spec:
  groups:
    - name: coterie
      rules:
        {{- toYaml $rules | nindent 8 }}
{{- end }}
