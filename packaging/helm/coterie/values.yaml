# The chart's values and their defaults. docs/guides/kubernetes.md shows how to use them.

# Number of nodes. Three tolerate one failure. Change it with Helm, not with kubectl scale, which drains nothing.
replicaCount: 3

image:
  # A host such as registry.example.com, unless repository begins with one.
  registry: ""
  repository: coterie
  # Empty for the chart's appVersion.
  tag: ""
  # Such as sha256:..., to pin the image's contents whatever its tag.
  digest: ""
  pullPolicy: IfNotPresent
imagePullSecrets: []

upgrade:
  # Before an upgrade changes anything, a hook has the new image check the new settings. With null, this check and the next
  # are on if scaleDown.enabled is.
  checkSettings: null
  # Another hook refuses to restart a ready pod while a second one is down. If no pod is ready, a Job replaces all at once.
  checkPods: null

# Replaces the prefix of all names, which is RELEASE-coterie, or RELEASE if that contains "coterie".
fullnameOverride: ""
clusterDomain: cluster.local
# For all objects and pods, but not for the volume claims.
commonLabels: {}

auth:
  # A Secret with the keys password and cluster-secret, and metrics-password for the ServiceMonitor. If this is empty, the
  # chart generates one and keeps it. That needs access to the cluster, so name one if you use helm template or Argo CD.
  existingSecret: ""
  # Takes users from the key users.acl of that Secret. For the ServiceMonitor, it needs: user metrics on >PASSWORD +info
  users: false

tls:
  # A Secret with tls.crt, tls.key and ca.crt. With it, clients, the API port and the nodes use only TLS.
  # So does the console. Its port, 9121, still answers probes and Prometheus without TLS.
  existingSecret: ""
  requireClientCertificates: true
  # Nodes and jobs require one of these names in a node's certificate. If this is empty, any name of tls.crt will do.
  serverNames: []
  # Also accepts connections without TLS. Set it in the upgrade that turns TLS on, and remove it once all clients use TLS.
  optional: false

# Settings of the server, as in docs/reference/settings.md. maxmemory defaults to 1536mb, or to three quarters of a
# memory limit that you set.
# Values are strings, numbers, booleans or lists.
config:
  # The server's default, but a cluster that was created before 0.1.16 would announce cluster mode without it.
  cluster-enabled: false

# There is no CPU limit, because throttling pauses a node until the others take it for failed.
resources:
  requests: {cpu: 500m, memory: 2Gi}
  # auto is 1.5 times maxmemory plus 100 MiB, and at least 2Gi and the request.
  limits: {memory: auto}

# Kubernetes refuses to change these after the installation.
persistence:
  size: 10Gi
  # Empty for the default class.
  storageClass: ""

api:
  # Serves data over HTTP and gRPC on port 8080 of the Services.
  enabled: false

# The Service for any ready node.
service:
  type: ClusterIP
  annotations: {}

leaderService:
  # Adds the Service NAME-leader, and a sidecar that may patch this release's pods in order to label the leader.
  enabled: true

# Lets several nodes run on one host, as for a trial in minikube. That host's failure stops the cluster, and can lose writes.
shareHosts: false

zones:
  # Leaves a pod pending rather than spreading the pods unevenly, or over fewer than three zones.
  required: false
  # Reads the zone from the Kubernetes node, which takes a ClusterRole. Otherwise it comes from the pod's label
  # topology.kubernetes.io/zone, which only recent versions of Kubernetes set.
  readFromNode: false

podDisruptionBudget:
  enabled: true

scaleDown:
  # Before replicaCount is lowered, a hook drains and removes the nodes that leave, and deletes their volume claims.
  enabled: true

serviceMonitor:
  # Needs the Prometheus Operator.
  enabled: false
  interval: 30s
  labels: {}

prometheusRule:
  # Installs the rules of alerts.yml for this release. Needs serviceMonitor.enabled.
  enabled: false
  labels: {}
  # Names of alerts to leave out, such as CoterieBackupTooOld.
  disabledAlerts: []

networkPolicy:
  # Admits only this release's pods and the peers below to the nodes. Each list is the "from" of a NetworkPolicy's rule,
  # but an empty one admits nobody.
  enabled: false
  # For the ports 6379 and 8080. The default is every pod in the release's namespace.
  clients: [{podSelector: {}}]
  # For port 9121. The default is every pod in any namespace.
  monitoring: [{namespaceSelector: {}}]

backup:
  enabled: false
  schedule: "0 * * * *"
  # Either s3://BUCKET/PREFIX, or the name of a PersistentVolumeClaim.
  url: ""
  existingClaim: ""
  # A Secret whose keys become environment variables, such as AWS_ACCESS_KEY_ID.
  existingSecret: ""
  # A Secret whose key backup.key is from age-keygen, to encrypt the backups.
  encryptionSecret: ""
  # How long backups are kept; empty to keep all.
  keep: 7d
  # How often a full backup follows the incremental ones.
  fullEvery: 1d
  # Further options of coterie-ctl backup.
  extraArgs: []
  # A run is stopped after this time, so that one that hangs does not block all later ones.
  timeoutSeconds: 21600
  # For access to a bucket through a workload identity.
  serviceAccountName: ""
  resources:
    requests: {cpu: 100m, memory: 256Mi}
    limits: {memory: 1Gi}

# Time for which a terminating pod still serves, while the Services stop sending it new connections.
shutdownDelaySeconds: 5
terminationGracePeriodSeconds: 60

# For the nodes' pods.
podAnnotations: {}
podLabels: {}
priorityClassName: ""
affinity: {}
extraEnv: []
# The hook that checks the settings gets these too, since a setting may name a file in them.
extraVolumes: []
extraVolumeMounts: []

# For all pods.
nodeSelector: {}
tolerations: []
podSecurityContext:
  runAsNonRoot: true
  runAsUser: 999
  runAsGroup: 999
  fsGroup: 999
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: {type: RuntimeDefault}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}

# For the sidecar, the init container and the hooks.
helperResources:
  requests: {cpu: 10m, memory: 32Mi}
  limits: {memory: 128Mi}
