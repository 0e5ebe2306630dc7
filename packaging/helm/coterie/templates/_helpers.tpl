{{/* Names, labels and parts of pods that several templates share. */}}

{{/* 45 characters leave room for "-backup" within the 52 that a CronJob's name may have. */}}
{{- define "coterie.name" -}}
{{- $name := ternary .Release.Name (printf "%s-coterie" .Release.Name) (contains "coterie" .Release.Name) -}}
{{- .Values.fullnameOverride | default $name | trunc 45 | trimSuffix "-" -}}
{{- end -}}

{{/* The name of the headless Service, which resolves to all pods and ends the name of each. */}}
{{- define "coterie.domain" -}}
{{ include "coterie.name" . }}-nodes.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "coterie.host" -}}
{{ include "coterie.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end -}}

{{- define "coterie.secret" -}}
{{ .Values.auth.existingSecret | default (include "coterie.name" .) }}
{{- end -}}

{{/* An argument of a container, in which Kubernetes would otherwise replace $$ and $(NAME). */}}
{{- define "coterie.argument" -}}
{{ replace "$" "$$" . | quote }}
{{- end -}}

{{- define "coterie.releaseLabels" -}}
app.kubernetes.io/name: coterie
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{/* Selects the nodes' pods, but not those of hooks and backups. */}}
{{- define "coterie.nodeLabels" -}}
{{ include "coterie.releaseLabels" . }}
app.kubernetes.io/component: node
{{- end -}}

{{/* The namespace and labels of an object. */}}
{{- define "coterie.metadata" -}}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "coterie.releaseLabels" . | nindent 2 }}
  app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
  app.kubernetes.io/managed-by: {{ .Release.Service }}
  helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | replace "+" "_" }}
  {{- with .Values.commonLabels }}
  {{- toYaml . | nindent 2 }}
  {{- end }}
{{- end -}}

{{/* The labels of a Job's pods. Takes a list: the root context, and the component. */}}
{{- define "coterie.jobLabels" -}}
{{- $root := first . -}}
{{ include "coterie.releaseLabels" $root }}
app.kubernetes.io/component: {{ last . }}
{{- with $root.Values.commonLabels }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{- define "coterie.pod" -}}
enableServiceLinks: false
automountServiceAccountToken: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $field := list "imagePullSecrets" "nodeSelector" "tolerations" }}
{{- with get $.Values $field }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end -}}

{{- define "coterie.container" -}}
{{- $image := .Values.image -}}
{{- $tagged := printf "%s:%s" (list $image.registry $image.repository | compact | join "/") ($image.tag | default .Chart.AppVersion) -}}
image: {{ list $tagged $image.digest | compact | join "@" | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
securityContext: {{ toJson .Values.securityContext }}
terminationMessagePolicy: FallbackToLogsOnError
{{- end -}}

{{/* A container that runs scripts of the chart. Takes a list: the root context, and the names of the scripts. */}}
{{- define "coterie.scriptContainer" -}}
{{- $root := first . -}}
{{ include "coterie.container" $root }}
resources: {{ toJson $root.Values.helperResources }}
command:
  - sh
  - -c
  - |
    {{- range rest . }}
    {{- $root.Files.Get (printf "scripts/%s.sh" .) | trim | nindent 4 }}
    {{- end }}
{{- end -}}

{{/* The variables with which coterie-ctl logs in. */}}
{{- define "coterie.ctlEnv" -}}
- name: COTERIE_CTL_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ include "coterie.secret" . | quote }}, key: password}}
{{- /* While TLS is optional, some nodes may still lack it. */}}
{{- if and .Values.tls.existingSecret (not .Values.tls.optional) }}
- {name: COTERIE_CTL_TLS, value: "yes"}
{{- with .Values.tls.serverNames }}
- {name: COTERIE_CTL_SERVER_NAME, value: {{ join "," . | quote }}}
{{- end }}
- {name: COTERIE_CTL_CACERT, value: /run/tls/ca.crt}
- {name: COTERIE_CTL_CERT, value: /run/tls/tls.crt}
- {name: COTERIE_CTL_KEY, value: /run/tls/tls.key}
{{- end }}
{{- end -}}

{{- define "coterie.tlsVolume" -}}
{{- with .Values.tls.existingSecret -}}
- name: tls
  secret: {secretName: {{ quote . }}, defaultMode: 288} # 0440
{{- end -}}
{{- end -}}

{{- define "coterie.tlsMount" -}}
{{- if .Values.tls.existingSecret -}}
- {name: tls, mountPath: /run/tls, readOnly: true}
{{- end -}}
{{- end -}}

{{/* The service account's token, as a volume of its own so that the server's container does not get it. */}}
{{- define "coterie.tokenVolume" -}}
- name: kubernetes
  projected:
    sources:
      - serviceAccountToken: {path: token, expirationSeconds: 3600}
      - configMap: {name: kube-root-ca.crt}
{{- end -}}

{{/* The sidecar waits too: a pod counts as serving only while all its containers run. */}}
{{- define "coterie.shutdownDelay" -}}
{{- with .Values.shutdownDelaySeconds -}}
lifecycle:
  preStop:
    exec: {command: [sleep, {{ quote . }}]}
{{- end -}}
{{- end -}}

{{- define "coterie.servicePorts" -}}
- {name: redis, port: 6379, targetPort: redis}
{{- if .Values.api.enabled }}
- {name: api, port: 8080, targetPort: api}
{{- end }}
{{- end -}}
