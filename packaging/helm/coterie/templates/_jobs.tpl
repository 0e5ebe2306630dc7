{{/* What the Jobs of an upgrade share. */}}

{{/* Prints a word if the check is on. Takes a list: the root context, and the name of the value. */}}
{{- define "coterie.checks" -}}
{{- $values := (first .).Values -}}
{{- $chosen := get ($values.upgrade | default dict) (last .) -}}
{{- /* Those who turn off the other hook may be unable to run Jobs or to grant roles. */ -}}
{{- if kindIs "bool" $chosen | ternary $chosen $values.scaleDown.enabled }}on{{ end -}}
{{- end -}}

{{/* Takes a list: the root context, the name's suffix, the events, and the weight, by which Helm orders hooks. */}}
{{- define "coterie.hookMetadata" -}}
name: {{ include "coterie.name" (first .) }}-{{ index . 1 }}
{{ include "coterie.metadata" (first .) }}
annotations:
  helm.sh/hook: {{ index . 2 }}
  helm.sh/hook-weight: {{ last . | quote }}
  helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
  helm.sh/hook-output-log-policy: hook-failed
{{- end -}}

{{/*
Takes a YAML list of variables or volumes, and lets their Secrets and ConfigMaps be missing. A hook would never start without
them, and runs before those of the same upgrade are created. Argo CD even runs it before the installation.
*/}}
{{- define "coterie.optional" -}}
{{- $items := fromYamlArray . -}}
{{- range $item := $items -}}
{{- range $source := concat (list $item $item.valueFrom) (($item.projected).sources | default list) | compact -}}
{{- range pick $source "secret" "configMap" "secretKeyRef" "configMapKeyRef" -}}
{{- $_ := set . "optional" true -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- if $items }}{{ toYaml $items }}{{ end -}}
{{- end -}}

{{/* A service account with its role. Takes a list of two YAML texts: the metadata, and the rules. */}}
{{- define "coterie.account" -}}
{{- $metadata := first . | fromYaml -}}
apiVersion: v1
kind: ServiceAccount
metadata: {{- first . | nindent 2 }}
automountServiceAccountToken: false
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata: {{- first . | nindent 2 }}
rules: {{- last . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata: {{- first . | nindent 2 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $metadata.name }}}
subjects:
  - {kind: ServiceAccount, name: {{ $metadata.name }}, namespace: {{ quote $metadata.namespace }}}
{{- end -}}

{{/* Rules to read the StatefulSet, and for as many pods as it can have. Takes a list: the root context, and the verbs for pods. */}}
{{- define "coterie.inspectingRules" -}}
{{- $name := include "coterie.name" (first .) -}}
- {apiGroups: [apps], resources: [statefulsets, statefulsets/scale], verbs: [get], resourceNames: [{{ $name }}]}
- apiGroups: [""]
  resources: [pods]
  verbs: {{ rest . | toJson }}
  resourceNames:
    {{- range until 64 }}
    - {{ $name }}-{{ . }}
    {{- end }}
{{- end -}}

{{/* A pod whose script looks at the nodes' pods. Takes a list: the root context, and the name of the script and its account. */}}
{{- define "coterie.inspectingPod" -}}
{{- $root := first . -}}
{{- $name := include "coterie.name" $root -}}
metadata:
  labels:
    {{- include "coterie.jobLabels" . | nindent 4 }}
spec:
  {{- include "coterie.pod" $root | nindent 2 }}
  restartPolicy: Never
  serviceAccountName: {{ $name }}-{{ last . }}
  containers:
    - name: {{ last . }}
      {{- include "coterie.scriptContainer" (list $root "kubernetes" "statefulset" (last .)) | nindent 6 }}
      env:
        - {name: NAMESPACE, value: {{ quote $root.Release.Namespace }}}
        - {name: NAME, value: {{ $name }}}
        - {name: REPLICAS, value: {{ quote $root.Values.replicaCount }}}
        - {name: MAY_WAIT, value: {{ semverCompare ">=1.37.0-0" $root.Capabilities.KubeVersion.Version | quote }}}
        - {name: CHECKSUM, value: {{ include "coterie.checksum" $root | quote }}}
      volumeMounts:
        - {name: kubernetes, mountPath: /run/kubernetes, readOnly: true}
  volumes:
    {{- include "coterie.tokenVolume" $root | nindent 4 }}
{{- end -}}
