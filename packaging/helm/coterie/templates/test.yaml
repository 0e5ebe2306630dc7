{{- /* The pod that helm test runs. It stays, so that its log can be read. */ -}}
apiVersion: v1
kind: Pod
metadata:
  name: {{ include "coterie.name" . }}-test
  {{- include "coterie.metadata" . | nindent 2 }}
    app.kubernetes.io/component: test
  annotations:
    helm.sh/hook: test
    helm.sh/hook-delete-policy: before-hook-creation
spec:
  {{- include "coterie.pod" . | nindent 2 }}
  restartPolicy: Never
  containers:
    - name: test
      {{- include "coterie.scriptContainer" (list . "test") | nindent 6 }}
      env:
        - {name: COTERIE_CTL_ADDRESS, value: "{{ include "coterie.host" . }}:6379"}
        - {name: REPLICAS, value: {{ quote .Values.replicaCount }}}
        {{- include "coterie.ctlEnv" . | nindent 8 }}
      {{- if .Values.tls.existingSecret }}
      volumeMounts:
        {{- include "coterie.tlsMount" . | nindent 8 }}
  volumes:
    {{- include "coterie.tlsVolume" . | nindent 4 }}
      {{- end }}
