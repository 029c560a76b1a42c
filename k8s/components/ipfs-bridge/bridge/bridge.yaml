# Made by scripts/k8s.sh render out of k8s/chart/templates/bridge.yaml. Do not edit.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: ipfs-bridge
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: ipfs-bridge
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
automountServiceAccountToken: false
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: bridge-settings
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: ipfs-bridge
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
data:
  DFS_BOOTSTRAP: ""
  DFS_GATEWAY_LISTEN: '[::]:9002'
  DFS_LOG_FORMAT: json
  DFS_LOG_LEVEL: info
  DFS_METADATA: metadata-0.metadata.dfs.svc:8080,metadata-1.metadata.dfs.svc:8080,metadata-2.metadata.dfs.svc:8080
  DFS_METRICS_LISTEN: '[::]:9090'
---
# For gateways and Prometheus.
apiVersion: v1
kind: Service
metadata:
  name: bridge
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: ipfs-bridge
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: distribute
    app.kubernetes.io/component: ipfs-bridge
  ports:
    - { name: gateways, port: 9002, targetPort: gateways }
    - { name: metrics, port: 9090, targetPort: metrics }
---
# For other peers of IPFS.
apiVersion: v1
kind: Service
metadata:
  name: bridge-peers
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: ipfs-bridge
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  selector:
    app.kubernetes.io/name: distribute
    app.kubernetes.io/component: ipfs-bridge
  ports:
    - { name: peers-tcp, protocol: TCP, port: 4001, targetPort: peers-tcp }
    - { name: peers-udp, protocol: UDP, port: 4001, targetPort: peers-udp }
---
# One pod, because gateways ask one bridge. It has a volume only for the key by which other peers know it.
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: bridge
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: ipfs-bridge
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  serviceName: bridge
  replicas: 1
  updateStrategy: { type: RollingUpdate }
  selector:
    matchLabels:
      app.kubernetes.io/name: distribute
      app.kubernetes.io/component: ipfs-bridge
  template:
    metadata:
      labels:
        app.kubernetes.io/component: ipfs-bridge
        app.kubernetes.io/instance: dfs
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
      annotations:
        checksum/settings: d01438152cd9e4cae9c944d691ef5d8a96a84810760689e11471a3f50a3696c7
        kubectl.kubernetes.io/default-container: ipfs-bridge
    spec:
      serviceAccountName: ipfs-bridge
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      containers:
        - name: ipfs-bridge
          image: "distribute/ipfs-bridge:1.0.0-rc.3"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          envFrom:
            - configMapRef: { name: bridge-settings }
          livenessProbe:
            httpGet: { path: /health, port: gateways, scheme: HTTPS }
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /ready, port: gateways, scheme: HTTPS }
            failureThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 768Mi
            requests:
              cpu: 100m
              memory: 256Mi
          env:
            # As in its certificate.
            - { name: DFS_ID, value: bridge }
            - { name: DFS_IDENTITY, value: /data/ipfs.key }
            - { name: DFS_CA, value: /etc/dfs/ca.pem }
            - { name: DFS_CERT, value: /etc/dfs/cert.pem }
            - { name: DFS_KEY, value: /etc/dfs/key.pem }
          ports:
            - { name: gateways, containerPort: 9002 }
            - { name: metrics, containerPort: 9090 }
            - { name: peers-tcp, containerPort: 4001, protocol: TCP }
            - { name: peers-udp, containerPort: 4001, protocol: UDP }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /etc/dfs, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: bridge-tls, defaultMode: 256 } } # 0400
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
        labels:
          app.kubernetes.io/name: distribute
          app.kubernetes.io/part-of: distribute
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 1Gi } }
