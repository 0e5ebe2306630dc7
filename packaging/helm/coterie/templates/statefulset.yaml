{{- /* The nodes. */ -}}
{{- $name := include "coterie.name" . -}}
{{- $secret := include "coterie.secret" . -}}
{{- $password := dig "data" "password" "" (lookup "v1" "Secret" .Release.Namespace $secret) | b64dec -}}
{{- if ne $password (trim $password) -}}
{{- fail "The password in the Secret begins or ends with white space, which the nodes ignore but clients would send. Remove it." -}}
{{- end -}}
{{- if eq (toString (.Values.upgrade).hold) "false" -}}
{{- fail "Every upgrade is held now. Remove upgrade.hold, and run coterie-ctl upgrade finalize after an upgrade." -}}
{{- end -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  {{- include "coterie.metadata" . | nindent 2 }}
spec:
  serviceName: {{ $name }}-nodes
  replicas: {{ .Values.replicaCount }}
  # No node becomes ready before the others are running.
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "coterie.nodeLabels" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- merge (include "coterie.nodeLabels" . | fromYaml) .Values.podLabels (.Values.commonLabels | default dict) | toYaml | nindent 8 }}
      annotations:
        {{- $annotations := dict "kubectl.kubernetes.io/default-container" "coterie" "coterie/checksum" (include "coterie.checksum" .) }}
        {{- merge $annotations .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "coterie.nodeSpec" . | nindent 6 }}
  # Claims outlive their pods, so that kubectl scale and helm uninstall delete no data.
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.persistence.storageClass }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ quote .Values.persistence.size }}}
