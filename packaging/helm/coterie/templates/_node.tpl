{{/* The pod of a node, and the parts of it that the check of its settings shares. */}}

{{- define "coterie.serverEnv" -}}
- name: POD_NAME
  valueFrom: {fieldRef: {fieldPath: metadata.name}}
- name: COTERIE_CLUSTER_ANNOUNCE_HOSTNAME
  value: $(POD_NAME).{{ include "coterie.domain" . }}
- name: COTERIE_CLUSTER_ANNOUNCE_IP
  valueFrom: {fieldRef: {fieldPath: status.podIP}}
{{- if and .Values.serviceMonitor.enabled (not .Values.auth.users) }}
- name: METRICS_PASSWORD
  valueFrom: {secretKeyRef: {name: {{ include "coterie.secret" . | quote }}, key: metrics-password}}
- {name: COTERIE_USER, value: "metrics on >$(METRICS_PASSWORD) +info"}
{{- end }}
{{ include "coterie.ctlEnv" . }}
{{- end -}}

{{- define "coterie.serverMounts" -}}
- {name: data, mountPath: /data}
- {name: auth, mountPath: /run/auth, readOnly: true}
{{ include "coterie.tlsMount" . }}
{{- with .Values.extraVolumeMounts }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* All but the data. */}}
{{- define "coterie.serverVolumes" -}}
- name: auth
  secret: {secretName: {{ include "coterie.secret" . | quote }}, defaultMode: 288} # 0440
{{ include "coterie.tlsVolume" . }}
{{- with .Values.extraVolumes }}
{{ toYaml . }}
{{- end }}
{{- end -}}

{{/* Changes whenever the pod template does, so that a hook can tell which pods an upgrade would restart. */}}
{{- define "coterie.checksum" -}}
{{- list (include "coterie.nodeSpec" . | fromYaml) .Values.commonLabels .Values.podLabels .Values.podAnnotations | toJson | sha256sum -}}
{{- end -}}

{{/* Adds one host for each pod to the affinity. A spread would not do: it counts only the hosts that can take a pod now. */}}
{{- define "coterie.affinity" -}}
{{- $affinity := deepCopy (.Values.affinity | default dict) -}}
{{- if not .Values.shareHosts -}}
{{- $own := dict "topologyKey" "kubernetes.io/hostname" "labelSelector" (dict "matchLabels" (include "coterie.nodeLabels" . | fromYaml)) -}}
{{- $apart := $affinity.podAntiAffinity | default dict -}}
{{- $required := "requiredDuringSchedulingIgnoredDuringExecution" -}}
{{- $_ := set $affinity "podAntiAffinity" (set $apart $required (append (get $apart $required | default list) $own)) -}}
{{- end -}}
{{- toYaml $affinity -}}
{{- end -}}

{{- define "coterie.nodeSpec" -}}
{{- $name := include "coterie.name" . -}}
{{ include "coterie.pod" . }}
serviceAccountName: {{ $name }}
terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
{{- with .Values.priorityClassName }}
priorityClassName: {{ quote . }}
{{- end }}
{{- with include "coterie.affinity" . | fromYaml }}
affinity: {{ toJson . }}
{{- end }}
topologySpreadConstraints:
  {{- range $key, $required := dict "kubernetes.io/hostname" false "topology.kubernetes.io/zone" .Values.zones.required }}
  - topologyKey: {{ $key }}
    maxSkew: 1
    whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" $required }}
    {{- if $required }}
    # Otherwise two zones count as all while the third is drained.
    minDomains: 3
    {{- end }}
    nodeTaintsPolicy: Honor
    labelSelector:
      matchLabels:
        {{- include "coterie.nodeLabels" $ | nindent 8 }}
  {{- end }}
{{- if .Values.zones.readFromNode }}
initContainers:
  - name: read-zone
    {{- include "coterie.scriptContainer" (list . "kubernetes" "read-zone") | nindent 4 }}
    env:
      - name: NODE_NAME
        valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
    volumeMounts:
      - {name: kubernetes, mountPath: /run/kubernetes, readOnly: true}
      - {name: zone, mountPath: /run/zone}
{{- end }}
containers:
  - name: coterie
    {{- include "coterie.container" . | nindent 4 }}
    command: [coterie]
    args:
      {{- include "coterie.flags" . | trim | nindent 6 }}
    env:
      - name: COTERIE_CLUSTER_SIZE
        valueFrom: {configMapKeyRef: {name: {{ $name }}, key: cluster-size}}
      {{- if .Values.zones.readFromNode }}
      - {name: COTERIE_CONFIG, value: /run/zone/coterie.toml}
      {{- else }}
      - name: COTERIE_ZONE
        valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
      {{- end }}
      {{- include "coterie.serverEnv" . | nindent 6 }}
      {{- with .Values.extraEnv }}
      {{- toYaml . | nindent 6 }}
      {{- end }}
    resources: {{ include "coterie.resources" . }}
    ports:
      - {name: redis, containerPort: 6379}
      - {name: monitoring, containerPort: 9121}
      {{- if .Values.api.enabled }}
      - {name: api, containerPort: 8080}
      {{- end }}
    # A node does not answer while it loads its data, which may take up to an hour.
    startupProbe:
      httpGet: {path: /health/live, port: monitoring}
      periodSeconds: 1
      failureThreshold: 3600
    livenessProbe:
      httpGet: {path: /health/live, port: monitoring}
      timeoutSeconds: 5
      failureThreshold: 6
    readinessProbe:
      httpGet: {path: /health/ready, port: monitoring}
      periodSeconds: 2
      timeoutSeconds: 2
    {{- include "coterie.shutdownDelay" . | nindent 4 }}
    volumeMounts:
      {{- include "coterie.serverMounts" . | nindent 6 }}
      {{- if .Values.zones.readFromNode }}
      - {name: zone, mountPath: /run/zone, readOnly: true}
      {{- end }}
  {{- if .Values.leaderService.enabled }}
  - name: label-leader
    {{- include "coterie.scriptContainer" (list . "kubernetes" "label-leader") | nindent 4 }}
    {{- include "coterie.shutdownDelay" . | nindent 4 }}
    env:
      - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
      - name: POD_NAME
        valueFrom: {fieldRef: {fieldPath: metadata.name}}
    volumeMounts:
      - {name: kubernetes, mountPath: /run/kubernetes, readOnly: true}
  {{- end }}
volumes:
  {{- include "coterie.serverVolumes" . | nindent 2 }}
  {{- if or .Values.leaderService.enabled .Values.zones.readFromNode }}
  {{- include "coterie.tokenVolume" . | nindent 2 }}
  {{- end }}
  {{- if .Values.zones.readFromNode }}
  - {name: zone, emptyDir: {}}
  {{- end }}
{{- end -}}
