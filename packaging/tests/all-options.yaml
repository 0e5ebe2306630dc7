# Values that turn on what the chart's defaults leave off.
auth: {existingSecret: auth}
tls: {existingSecret: tls}
api: {enabled: true}
zones: {required: true, readFromNode: true}
serviceMonitor: {enabled: true, labels: {release: prometheus}}
backup: {enabled: true, existingClaim: backups, extraArgs: [--json]}
podLabels: {team: storage}
podAnnotations: {note: kept}
tolerations: [{key: dedicated, operator: Exists}]
extraEnv: [{name: COTERIE_LOG_FORMAT, value: json}]
shutdownDelaySeconds: 0
# Fewer partitions make the test faster.
config: {partitions: 16}
