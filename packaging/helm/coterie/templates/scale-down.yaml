{{- /* The hook that takes nodes out of the cluster before their pods go, and its permissions while it runs. */ -}}
{{- define "coterie.scaleDownRules" -}}
{{- $name := include "coterie.name" . -}}
- {apiGroups: [apps], resources: [statefulsets/scale], verbs: [get], resourceNames: [{{ $name }}]}
# Never the claim of a node that stays. A rollback reuses this list, so it can't depend on the present number of pods.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [delete]
  resourceNames:
    {{- /* One more than replicaCount allows, because an empty list would mean all claims. */}}
    {{- range untilStep (int .Values.replicaCount) 65 1 }}
    - data-{{ $name }}-{{ . }}
    {{- end }}
{{- end -}}

{{- if .Values.scaleDown.enabled }}
{{- $name := include "coterie.name" . }}
{{- $events := "pre-upgrade,pre-rollback" }}
{{- $metadata := include "coterie.hookMetadata" (list . "scale-down" $events 0) }}
{{ include "coterie.account" (list $metadata (include "coterie.scaleDownRules" .)) }}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- /* It comes after the checks, because it can't be undone. */}}
  {{- include "coterie.hookMetadata" (list . "scale-down" $events 3) | nindent 2 }}
spec:
  backoffLimit: 1
  template:
    metadata:
      labels:
        {{- include "coterie.jobLabels" (list . "scale-down") | nindent 8 }}
    spec:
      {{- include "coterie.pod" . | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $name }}-scale-down
      containers:
        - name: scale-down
          {{- include "coterie.scriptContainer" (list . "kubernetes" "statefulset" "scale-down") | nindent 10 }}
          env:
            - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
            - {name: NAME, value: {{ $name }}}
            - {name: DOMAIN, value: {{ include "coterie.domain" . }}}
            - {name: REPLICAS, value: {{ quote .Values.replicaCount }}}
            {{- include "coterie.ctlEnv" . | include "coterie.optional" | nindent 12 }}
          volumeMounts:
            - {name: kubernetes, mountPath: /run/kubernetes, readOnly: true}
            {{- include "coterie.tlsMount" . | nindent 12 }}
      volumes:
        {{- include "coterie.tokenVolume" . | nindent 8 }}
        {{- include "coterie.tlsVolume" . | include "coterie.optional" | nindent 8 }}
{{- end }}
