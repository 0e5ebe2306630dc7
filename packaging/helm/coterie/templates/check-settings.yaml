{{- /* The hook that has the new image check the new settings and the files that they name, before any node gets them. */ -}}
{{- if include "coterie.checks" (list . "checkSettings") }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coterie.hookMetadata" (list . "check-settings" "pre-upgrade" 1) | nindent 2 }}
spec:
  backoffLimit: 0
  # Argo CD would wait for ever for a pod that can't start.
  activeDeadlineSeconds: 600
  template:
    metadata:
      labels:
        {{- include "coterie.jobLabels" (list . "check-settings") | nindent 8 }}
    spec:
      {{- include "coterie.pod" . | nindent 6 }}
      restartPolicy: Never
      containers:
        # As in the nodes' pods, since extraEnv may refer to it.
        - name: coterie
          {{- include "coterie.scriptContainer" (list . "check-settings") | nindent 10 }}
          args:
            - check-settings # The script's $0.
            {{- include "coterie.flags" . | trim | nindent 12 }}
          env:
            - {name: COTERIE_CLUSTER_SIZE, value: {{ quote .Values.replicaCount }}}
            - name: INSTALLED_SIZE
              valueFrom: {configMapKeyRef: {name: {{ include "coterie.name" . }}, key: cluster-size, optional: true}}
            {{- include "coterie.serverEnv" . | include "coterie.optional" | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | include "coterie.optional" | nindent 12 }}
            {{- end }}
          volumeMounts:
            {{- include "coterie.serverMounts" . | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "coterie.serverVolumes" . | include "coterie.optional" | nindent 8 }}
{{- end }}
