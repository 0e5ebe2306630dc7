# Three nodes without Helm. Clients connect to the service `coterie`. Needs a secret `coterie` with `password` and `cluster-secret`.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: coterie
spec:
  serviceName: coterie-nodes
  replicas: 3
  # After a full shutdown, no node becomes ready until a majority is running.
  podManagementPolicy: Parallel
  minReadySeconds: 10
  selector:
    matchLabels: {app: coterie}
  template:
    metadata:
      labels: {app: coterie}
    spec:
      # Service links would set variables such as COTERIE_PORT, about which Coterie warns.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      # A pod stays pending rather than share a host, whose failure would take the majority away.
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {app: coterie}
      containers:
        - name: coterie
          image: coterie:0.1.16
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - {name: COTERIE_CLUSTER_SIZE, value: "3"}
            - {name: COTERIE_JOIN, value: "coterie-nodes:6379"}
            # A node that returns with an empty volume replaces the member of this name.
            - {name: COTERIE_CLUSTER_ANNOUNCE_HOSTNAME, value: $(POD_NAME).coterie-nodes}
            - name: COTERIE_CLUSTER_ANNOUNCE_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: COTERIE_REQUIREPASS
              valueFrom: {secretKeyRef: {name: coterie, key: password}}
            - name: COTERIE_CTL_PASSWORD
              valueFrom: {secretKeyRef: {name: coterie, key: password}}
            - name: COTERIE_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: coterie, key: cluster-secret}}
            # The default, but a cluster that was created before 0.1.16 would announce cluster mode without it.
            - {name: COTERIE_CLUSTER_ENABLED, value: "no"}
            - {name: COTERIE_HTTP_BIND, value: "* -::*"}
            - {name: COTERIE_HTTP_PORT, value: "9121"}
            # The memory limit is 1.5 times this plus 100 MiB, so that a full node refuses writes and is not killed.
            - {name: COTERIE_MAXMEMORY, value: 1536mb}
          resources:
            requests: {cpu: 500m, memory: 2Gi}
            limits: {memory: 2404Mi}
          ports:
            - {name: clients, containerPort: 6379}
            - {name: http, containerPort: 9121}
          # A node does not answer while it loads its data.
          startupProbe:
            httpGet: {path: /health/live, port: http}
            periodSeconds: 2
            failureThreshold: 1800
          livenessProbe:
            httpGet: {path: /health/live, port: http}
            timeoutSeconds: 5
          readinessProbe:
            httpGet: {path: /health/ready, port: http}
            periodSeconds: 2
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources:
          requests: {storage: 10Gi}
---
apiVersion: v1
kind: Service
metadata:
  name: coterie-nodes
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {app: coterie}
---
apiVersion: v1
kind: Service
metadata:
  name: coterie
spec:
  selector: {app: coterie}
  ports:
    - {name: clients, port: 6379}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: coterie
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {app: coterie}
