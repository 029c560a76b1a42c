# The bridge to IPFS: gives published files to other peers, and gets for gateways what these have.
#
# Its settings. `ipfs-bridge --help` lists all. A change takes effect when the pod restarts.
apiVersion: v1
kind: ConfigMap
metadata:
  name: bridge-settings
data:
  DFS_LOG_LEVEL: info
  DFS_LOG_FORMAT: json
  DFS_GATEWAY_LISTEN: 0.0.0.0:9002
  DFS_METRICS_LISTEN: 0.0.0.0:9090
  DFS_METADATA: "\
    metadata-0.metadata.dfs.svc:8080,\
    metadata-1.metadata.dfs.svc:8080,\
    metadata-2.metadata.dfs.svc:8080"
  # Peers through which all others are found, with commas between them. Without any, port 4001 is open only inside of the pod,
  # and the bridge calls nobody but the cluster.
  DFS_BOOTSTRAP: ""
---
# For gateways and Prometheus. The pod's name is bridge-0.bridge.dfs.svc.
apiVersion: v1
kind: Service
metadata:
  name: bridge
  labels: { app.kubernetes.io/component: ipfs-bridge }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: ipfs-bridge }
  ports:
    - { name: gateways, port: 9002, targetPort: gateways }
    - { name: metrics, port: 9090, targetPort: metrics }
---
# For other peers of IPFS. Those outside of Kubernetes reach it if it is a LoadBalancer: see docs/operations/kubernetes.md.
apiVersion: v1
kind: Service
metadata:
  name: bridge-peers
  labels: { app.kubernetes.io/component: ipfs-bridge }
spec:
  selector: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: ipfs-bridge }
  ports:
    - { name: peers-tcp, protocol: TCP, port: 4001, targetPort: peers-tcp }
    - { name: peers-udp, protocol: UDP, port: 4001, targetPort: peers-udp }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ipfs-bridge
automountServiceAccountToken: false
---
# One pod, because gateways ask one bridge. It has a volume only for the key by which other peers know it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bridge
  labels: { app.kubernetes.io/component: ipfs-bridge }
spec:
  serviceName: bridge
  replicas: 1
  updateStrategy: { type: RollingUpdate }
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: ipfs-bridge }
  template:
    metadata:
      labels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: ipfs-bridge }
    spec:
      serviceAccountName: ipfs-bridge
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After SIGTERM, calls of gateways get ten seconds.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        # Otherwise Kubernetes would open the key to the group at each start, and the bridge refuses such a file.
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: ipfs-bridge
          image: distribute/ipfs-bridge
          imagePullPolicy: IfNotPresent
          env:
            # As in its certificate.
            - { name: DFS_ID, value: bridge }
            - { name: DFS_IDENTITY, value: /data/ipfs.key }
            - { name: DFS_CA, value: /etc/dfs/ca.pem }
            - { name: DFS_CERT, value: /etc/dfs/cert.pem }
            - { name: DFS_KEY, value: /etc/dfs/key.pem }
          envFrom:
            - configMapRef: { name: bridge-settings }
          ports:
            - { name: gateways, containerPort: 9002 }
            - { name: metrics, containerPort: 9090 }
            - { name: peers-tcp, containerPort: 4001, protocol: TCP }
            - { name: peers-udp, containerPort: 4001, protocol: UDP }
          livenessProbe:
            httpGet: { path: /health, port: gateways, scheme: HTTPS }
            periodSeconds: 10
            failureThreshold: 6
            timeoutSeconds: 5
          # A bridge is ready while a metadata server answers it.
          readinessProbe:
            httpGet: { path: /ready, port: gateways, scheme: HTTPS }
            periodSeconds: 5
            failureThreshold: 2
            timeoutSeconds: 5
          resources:
            requests: { cpu: 100m, memory: 256Mi }
            limits: { memory: 768Mi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /etc/dfs, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: bridge-tls, defaultMode: 256 } } # 0400
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        # A small key. Many kinds of storage have no smaller volumes.
        resources: { requests: { storage: 1Gi } }
