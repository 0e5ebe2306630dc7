{{- /* The nodes. */ -}}
{{- $name := include "coterie.name" . -}}
{{- $secret := include "coterie.secret" . -}}
{{- $password := dig "data" "password" "" (lookup "v1" "Secret" .Release.Namespace $secret) | b64dec -}}
{{- if ne $password (trim $password) -}}
{{- fail "The password in the Secret begins or ends with white space, which the nodes ignore but clients would send. Remove it." -}}
{{- end -}}
{{- $callsKubernetes := or .Values.leaderService.enabled .Values.zones.readFromNode -}}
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
        {{- merge (include "coterie.nodeLabels" . | fromYaml) .Values.podLabels | toYaml | nindent 8 }}
      annotations:
        {{- merge (dict "kubectl.kubernetes.io/default-container" "coterie") .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "coterie.pod" . | nindent 6 }}
      serviceAccountName: {{ $name }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ quote . }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{ toJson . }}
      {{- end }}
      topologySpreadConstraints:
        {{- range $key, $required := dict "kubernetes.io/hostname" true "topology.kubernetes.io/zone" .Values.zones.required }}
        - topologyKey: {{ $key }}
          maxSkew: 1
          whenUnsatisfiable: {{ ternary "DoNotSchedule" "ScheduleAnyway" $required }}
          nodeTaintsPolicy: Honor
          labelSelector:
            matchLabels:
              {{- include "coterie.nodeLabels" $ | nindent 14 }}
        {{- end }}
      {{- if .Values.zones.readFromNode }}
      initContainers:
        - name: read-zone
          {{- include "coterie.scriptContainer" (list . "kubernetes" "read-zone") | nindent 10 }}
          env:
            - name: NODE_NAME
              valueFrom: {fieldRef: {fieldPath: spec.nodeName}}
          volumeMounts:
            - {name: kubernetes, mountPath: /run/kubernetes, readOnly: true}
            - {name: zone, mountPath: /run/zone}
      {{- end }}
      containers:
        - name: coterie
          {{- include "coterie.container" . | nindent 10 }}
          command: [coterie]
          args:
            {{- include "coterie.flags" . | trim | nindent 12 }}
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: COTERIE_CLUSTER_ANNOUNCE_HOSTNAME
              value: $(POD_NAME).{{ include "coterie.domain" . }}
            {{- /* An upgrade with --reuse-values lacks the defaults of a newer chart. */}}
            - {name: COTERIE_HOLD_UPGRADE, value: {{ dig "upgrade" "hold" true .Values.AsMap | ternary "yes" "no" | quote }}}
            - name: COTERIE_CLUSTER_ANNOUNCE_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: COTERIE_CLUSTER_SIZE
              valueFrom: {configMapKeyRef: {name: {{ $name }}, key: cluster-size}}
            {{- if .Values.zones.readFromNode }}
            - {name: COTERIE_CONFIG, value: /run/zone/coterie.toml}
            {{- else }}
            - name: COTERIE_ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            {{- if and .Values.serviceMonitor.enabled (not .Values.auth.users) }}
            - name: METRICS_PASSWORD
              valueFrom: {secretKeyRef: {name: {{ quote $secret }}, key: metrics-password}}
            - {name: COTERIE_USER, value: "metrics on >$(METRICS_PASSWORD) +info"}
            {{- end }}
            {{- include "coterie.ctlEnv" . | nindent 12 }}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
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
          {{- include "coterie.shutdownDelay" . | nindent 10 }}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: auth, mountPath: /run/auth, readOnly: true}
            {{- include "coterie.tlsMount" . | nindent 12 }}
            {{- if .Values.zones.readFromNode }}
            - {name: zone, mountPath: /run/zone, readOnly: true}
            {{- end }}
        {{- if .Values.leaderService.enabled }}
        - name: label-leader
          {{- include "coterie.scriptContainer" (list . "kubernetes" "label-leader") | nindent 10 }}
          {{- include "coterie.shutdownDelay" . | nindent 10 }}
          env:
            - {name: NAMESPACE, value: {{ quote .Release.Namespace }}}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
          volumeMounts:
            - {name: kubernetes, mountPath: /run/kubernetes, readOnly: true}
        {{- end }}
      volumes:
        - name: auth
          secret: {secretName: {{ quote $secret }}, defaultMode: 288} # 0440
        {{- include "coterie.tlsVolume" . | nindent 8 }}
        {{- if $callsKubernetes }}
        {{- include "coterie.tokenVolume" . | nindent 8 }}
        {{- end }}
        {{- if .Values.zones.readFromNode }}
        - {name: zone, emptyDir: {}}
        {{- end }}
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
