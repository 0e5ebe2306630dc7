{{- /* The hook that has the new image check the new settings and the files that they name, before any node gets them. */ -}}
{{- if include "coterie.checks" (list . "checkSettings") }}
{{- /* The same upgrade may create what these refer to, after the hook. */}}
{{- $extraEnv := deepCopy (.Values.extraEnv | default list) }}
{{- range $extraEnv }}
{{- with (.valueFrom).secretKeyRef | default (.valueFrom).configMapKeyRef }}
{{- $_ := set . "optional" true }}
{{- end }}
{{- end }}
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coterie.hookMetadata" (list . "check-settings" "pre-upgrade" 1) | nindent 2 }}
spec:
  backoffLimit: 0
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
          {{- include "coterie.container" . | nindent 10 }}
          command: [coterie, --check-config]
          args:
            {{- include "coterie.flags" . | trim | nindent 12 }}
          env:
            - {name: COTERIE_CLUSTER_SIZE, value: {{ quote .Values.replicaCount }}}
            {{- include "coterie.serverEnv" . | nindent 12 }}
            {{- with $extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          resources: {{ toJson .Values.helperResources }}
          volumeMounts:
            {{- include "coterie.serverMounts" . | nindent 12 }}
      volumes:
        - {name: data, emptyDir: {}}
        {{- include "coterie.serverVolumes" . | nindent 8 }}
{{- end }}
