{{- /* The hook that takes nodes out of the cluster before their pods go, and its permissions while it runs. */ -}}
{{- define "coterie.scaleDownMetadata" -}}
name: {{ include "coterie.name" . }}-scale-down
{{ include "coterie.metadata" . }}
annotations:
  helm.sh/hook: pre-upgrade,pre-rollback
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
{{- end -}}

{{- if .Values.scaleDown.enabled }}
{{- $name := include "coterie.name" . }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "coterie.scaleDownMetadata" . | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "coterie.scaleDownMetadata" . | nindent 2 }}
rules:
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
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "coterie.scaleDownMetadata" . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }}-scale-down}
subjects:
  - {kind: ServiceAccount, name: {{ $name }}-scale-down, namespace: {{ quote .Release.Namespace }}}
---
apiVersion: batch/v1
kind: Job
metadata:
  {{- include "coterie.scaleDownMetadata" . | nindent 2 }}
    helm.sh/hook-weight: "1"
spec:
  backoffLimit: 1
  template:
    metadata:
      labels:
        {{- include "coterie.releaseLabels" . | nindent 8 }}
        app.kubernetes.io/component: scale-down
    spec:
      {{- include "coterie.pod" . | nindent 6 }}
      restartPolicy: Never
      serviceAccountName: {{ $name }}-scale-down
      containers:
        - name: scale-down
          {{- include "coterie.scriptContainer" (list . "kubernetes" "scale-down") | nindent 10 }}
          env:
            - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
            - {name: NAME, value: {{ $name }}}
            - {name: DOMAIN, value: {{ include "coterie.domain" . }}}
            - {name: REPLICAS, value: {{ quote .Values.replicaCount }}}
            {{- include "coterie.ctlEnv" . | nindent 12 }}
          volumeMounts:
            - {name: kubernetes, mountPath: /run/kubernetes, readOnly: true}
            {{- include "coterie.tlsMount" . | nindent 12 }}
      volumes:
        {{- include "coterie.tokenVolume" . | nindent 8 }}
        {{- include "coterie.tlsVolume" . | nindent 8 }}
{{- end }}
