# Three nodes. Clients connect to the service `coterie`. Needs a secret `coterie` with `password` and `cluster-secret`, and
# until the three are ready for the first time a config map `coterie` with `found-cluster: "yes"`.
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
      # Service links would set COTERIE_PORT, which Coterie reads as a setting.
      enableServiceLinks: false
      automountServiceAccountToken: false
      securityContext:
        runAsNonRoot: true
        fsGroup: 999
        seccompProfile: {type: RuntimeDefault}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {app: coterie}
      containers:
        - name: coterie
          image: coterie:0.1.10
          command:
            - start-member
            - $(POD_NAME).coterie-nodes:6379
            - coterie-0.coterie-nodes:6379
            - coterie-1.coterie-nodes:6379
            - coterie-2.coterie-nodes:6379
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: COTERIE_CLUSTER_ANNOUNCE_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            - name: COTERIE_REQUIREPASS
              valueFrom: {secretKeyRef: {name: coterie, key: password}}
            - name: COTERIE_CTL_PASSWORD
              valueFrom: {secretKeyRef: {name: coterie, key: password}}
            - name: COTERIE_CLUSTER_SECRET
              valueFrom: {secretKeyRef: {name: coterie, key: cluster-secret}}
            - name: FOUND_CLUSTER
              valueFrom: {configMapKeyRef: {name: coterie, key: found-cluster, optional: true}}
            # Every library then takes the nodes for one Redis. Leave this out if you have cluster clients.
            - {name: COTERIE_CLUSTER_ENABLED, value: "no"}
            - {name: COTERIE_HTTP_BIND, value: "*"}
            - {name: COTERIE_HTTP_PORT, value: "9121"}
            # Three quarters of the limit, so that a full node refuses writes and is not killed.
            - {name: COTERIE_MAXMEMORY, value: 1536mb}
          resources:
            requests: {memory: 2Gi}
            limits: {memory: 2Gi}
          ports:
            - {name: clients, containerPort: 6379}
            - {name: http, containerPort: 9121}
          # Recovery time grows with the size of the dataset.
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
