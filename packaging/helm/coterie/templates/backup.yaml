{{- /* Scheduled backups, to a bucket or a volume. */ -}}
{{- $backup := .Values.backup }}
{{- if $backup.enabled }}
{{- if eq (empty $backup.url) (empty $backup.existingClaim) }}
{{- fail "Set either backup.url or backup.existingClaim." }}
{{- end }}
{{- $name := include "coterie.name" . }}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $name }}-backup
  {{- include "coterie.metadata" . | nindent 2 }}
spec:
  schedule: {{ quote $backup.schedule }}
  # Each generation builds on the one before.
  concurrencyPolicy: Forbid
  jobTemplate:
    spec:
      backoffLimit: 2
      activeDeadlineSeconds: {{ int64 $backup.timeoutSeconds }}
      template:
        metadata:
          labels:
            {{- include "coterie.jobLabels" (list . "backup") | nindent 12 }}
        spec:
          {{- include "coterie.pod" . | nindent 10 }}
          restartPolicy: Never
          {{- with $backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          containers:
            - name: backup
              {{- include "coterie.container" . | nindent 14 }}
              command:
                - coterie-ctl
                - backup
                - {{ $backup.url | default (printf "/backup/%s" $name) | include "coterie.argument" }}
                {{- with $backup.keep }}
                - --keep={{ . }}
                {{- end }}
                {{- with $backup.fullEvery }}
                - --full-every={{ . }}
                {{- end }}
              {{- with $backup.extraArgs }}
              args: {{ toJson . }}
              {{- end }}
              {{- with $backup.existingSecret }}
              envFrom:
                - secretRef: {name: {{ quote . }}}
              {{- end }}
              env:
                - {name: COTERIE_CTL_ADDRESS, value: "{{ include "coterie.host" . }}:6379"}
                {{- include "coterie.ctlEnv" . | nindent 16 }}
                {{- if $backup.encryptionSecret }}
                - {name: COTERIE_CTL_ENCRYPTION_KEY, value: /etc/coterie-backup/backup.key}
                {{- end }}
              resources: {{ toJson $backup.resources }}
              volumeMounts:
                - {name: tmp, mountPath: /tmp}
                {{- include "coterie.tlsMount" . | nindent 16 }}
                {{- if $backup.existingClaim }}
                - {name: backup, mountPath: /backup}
                {{- end }}
                {{- if $backup.encryptionSecret }}
                - {name: encryption, mountPath: /etc/coterie-backup, readOnly: true}
                {{- end }}
          volumes:
            - {name: tmp, emptyDir: {}}
            {{- include "coterie.tlsVolume" . | nindent 12 }}
            {{- with $backup.encryptionSecret }}
            - name: encryption
              secret: {secretName: {{ quote . }}}
            {{- end }}
            {{- with $backup.existingClaim }}
            - name: backup
              persistentVolumeClaim: {claimName: {{ quote . }}}
            {{- end }}
{{- end }}
