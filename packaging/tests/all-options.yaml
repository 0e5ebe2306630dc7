# Values that turn on what the chart's defaults leave off.
auth: {existingSecret: auth}
tls: {existingSecret: tls}
api: {enabled: true}
zones: {required: true, readFromNode: true}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
prometheusRule: {enabled: true, labels: {release: prometheus}}
networkPolicy: {enabled: true}
commonLabels: {owner: platform}
extraVolumes: [{name: sockets, emptyDir: {}}]
extraVolumeMounts: [{name: sockets, mountPath: /sockets}]
backup: {enabled: true, existingClaim: backups, extraArgs: [--json]}
podLabels: {team: storage}
podAnnotations: {note: kept}
tolerations: [{key: dedicated, operator: Exists}]
extraEnv: [{name: COTERIE_LOG_FORMAT, value: json}]
shutdownDelaySeconds: 0
config:
  # Fewer partitions make the test faster.
  partitions: 16
  unixsocket: /sockets/coterie.sock
  masterauth: "a$$b $(POD_NAME) \"c\" 'd'\ne"
  bf-error-rate: 0.001
  tls-auth-clients-user: off
  latency-tracking-info-percentiles: [50, 99.9]
