# Made by scripts/k8s.sh render out of k8s/overlays/production. Do not edit.
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: chunk-server
  namespace: dfs
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: gateway
  namespace: dfs
---
apiVersion: v1
automountServiceAccountToken: false
kind: ServiceAccount
metadata:
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: metadata-server
  namespace: dfs
---
apiVersion: v1
data:
  DFS_CAPACITY: "0"
  DFS_LISTEN: '[::]:3001'
  DFS_LOG_FORMAT: json
  DFS_LOG_LEVEL: info
  DFS_METADATA: metadata-0.metadata.dfs.svc:8080,metadata-1.metadata.dfs.svc:8080,metadata-2.metadata.dfs.svc:8080
  DFS_METRICS_LISTEN: '[::]:9090'
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: chunk-settings
  namespace: dfs
---
apiVersion: v1
data:
  DFS_DRAIN_SECONDS: "45"
  DFS_LOG_FORMAT: json
  DFS_LOG_LEVEL: info
  DFS_METADATA: metadata-0.metadata.dfs.svc:8080,metadata-1.metadata.dfs.svc:8080,metadata-2.metadata.dfs.svc:8080
  DFS_METRICS_LISTEN: '[::]:9090'
  DFS_S3_LISTEN: '[::]:9000'
  DFS_WEB_LISTEN: '[::]:9001'
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: gateway-settings
  namespace: dfs
---
apiVersion: v1
data:
  DFS_INITIAL_MEMBERS: metadata-0=metadata-0.metadata.dfs.svc:8080,metadata-1=metadata-1.metadata.dfs.svc:8080,metadata-2=metadata-2.metadata.dfs.svc:8080
  DFS_LISTEN: '[::]:8080'
  DFS_LOG_FORMAT: json
  DFS_LOG_LEVEL: info
  DFS_METRICS_LISTEN: '[::]:9090'
kind: ConfigMap
metadata:
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: metadata-settings
  namespace: dfs
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: api
  namespace: dfs
spec:
  ports:
  - name: api
    port: 8080
    targetPort: api
  selector:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: chunk
  namespace: dfs
spec:
  clusterIP: None
  ports:
  - name: data
    port: 3001
    targetPort: data
  - name: metrics
    port: 9090
    targetPort: metrics
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: gateway
  namespace: dfs
spec:
  ports:
  - name: s3
    port: 9000
    targetPort: s3
  - name: web
    port: 9001
    targetPort: web
  selector:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: gateway-metrics
  namespace: dfs
spec:
  clusterIP: None
  ports:
  - name: metrics
    port: 9090
    targetPort: metrics
  selector:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
---
apiVersion: v1
kind: Service
metadata:
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: metadata
  namespace: dfs
spec:
  clusterIP: None
  ports:
  - name: api
    port: 8080
    targetPort: api
  - name: metrics
    port: 9090
    targetPort: metrics
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
---
apiVersion: apps/v1
kind: Deployment
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: gateway
  namespace: dfs
spec:
  selector:
    matchLabels:
      app.kubernetes.io/component: gateway
      app.kubernetes.io/name: distribute
  strategy:
    rollingUpdate:
      maxSurge: 1
      maxUnavailable: 0
    type: RollingUpdate
  template:
    metadata:
      annotations:
        checksum/settings: cd51116d44d60daaaaa1a1d4b907f1e20e81256e7e06f2a9f2baf9f81c825f5c
        kubectl.kubernetes.io/default-container: gateway
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/instance: dfs
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
    spec:
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: gateway
                  app.kubernetes.io/name: distribute
              topologyKey: kubernetes.io/hostname
            weight: 100
      automountServiceAccountToken: false
      containers:
      - env:
        - name: DFS_ID
          value: gateway
        - name: DFS_DOMAIN
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: DFS_CA
          value: /etc/dfs/ca.pem
        - name: DFS_CERT
          value: /etc/dfs/cert.pem
        - name: DFS_KEY
          value: /etc/dfs/key.pem
        envFrom:
        - configMapRef:
            name: gateway-settings
        image: distribute/gateway:1.0.0-rc.3
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            sleep:
              seconds: 3
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health
            port: web
            scheme: HTTPS
          periodSeconds: 10
          timeoutSeconds: 5
        name: gateway
        ports:
        - containerPort: 9000
          name: s3
        - containerPort: 9001
          name: web
        - containerPort: 9090
          name: metrics
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /ready
            port: web
            scheme: HTTPS
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits:
            memory: 1Gi
          requests:
            cpu: "2"
            memory: 512Mi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        volumeMounts:
        - mountPath: /etc/dfs
          name: tls
          readOnly: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: gateway
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: gateway
            app.kubernetes.io/name: distribute
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: tls
        secret:
          defaultMode: 256
          secretName: gateway-tls
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: chunk
  namespace: dfs
spec:
  minReadySeconds: 30
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 6
  selector:
    matchLabels:
      app.kubernetes.io/component: chunk-server
      app.kubernetes.io/name: distribute
  serviceName: chunk
  template:
    metadata:
      annotations:
        checksum/settings: a8791ee6d35324d06b6c46f3470c9fe3a68975ad9f084f191cba2ecf5aa3578c
        kubectl.kubernetes.io/default-container: chunk-server
      labels:
        app.kubernetes.io/component: chunk-server
        app.kubernetes.io/instance: dfs
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: chunk-server
                app.kubernetes.io/name: distribute
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - env:
        - name: DFS_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: DFS_ADVERTISE
          value: $(DFS_ID).chunk.dfs.svc:3001
        - name: DFS_DOMAIN
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        - name: DFS_DATA_DIR
          value: /data
        - name: DFS_CA
          value: /etc/dfs/ca.pem
        - name: DFS_CERT
          value: /etc/dfs/cert.pem
        - name: DFS_KEY
          value: /etc/dfs/key.pem
        - name: K8S_NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        envFrom:
        - configMapRef:
            name: chunk-settings
        image: distribute/chunk-server:1.0.0-rc.3
        imagePullPolicy: IfNotPresent
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health
            port: data
            scheme: HTTPS
          periodSeconds: 10
          timeoutSeconds: 5
        name: chunk-server
        ports:
        - containerPort: 3001
          name: data
        - containerPort: 9090
          name: metrics
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /ready
            port: data
            scheme: HTTPS
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits:
            memory: 4Gi
          requests:
            cpu: "2"
            memory: 2Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 1800
          httpGet:
            path: /health
            port: data
            scheme: HTTPS
          periodSeconds: 2
          timeoutSeconds: 5
        volumeMounts:
        - mountPath: /data
          name: data
        - mountPath: /etc/dfs/ca.pem
          name: tls
          readOnly: true
          subPath: ca.pem
        - mountPath: /etc/dfs/cert.pem
          name: tls
          readOnly: true
          subPathExpr: $(DFS_ID).pem
        - mountPath: /etc/dfs/key.pem
          name: tls
          readOnly: true
          subPathExpr: $(DFS_ID).key
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: chunk-server
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: chunk-server
            app.kubernetes.io/name: distribute
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: tls
        secret:
          defaultMode: 256
          secretName: chunk-tls
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      labels:
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 2Ti
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: metadata
  namespace: dfs
spec:
  minReadySeconds: 30
  persistentVolumeClaimRetentionPolicy:
    whenDeleted: Retain
    whenScaled: Retain
  podManagementPolicy: Parallel
  replicas: 3
  selector:
    matchLabels:
      app.kubernetes.io/component: metadata-server
      app.kubernetes.io/name: distribute
  serviceName: metadata
  template:
    metadata:
      annotations:
        checksum/settings: b2430df9aacf9a0ea5b58c76484d065671baa00195e86d758508507f39a1e665
        kubectl.kubernetes.io/default-container: metadata-server
      labels:
        app.kubernetes.io/component: metadata-server
        app.kubernetes.io/instance: dfs
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
    spec:
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
          - labelSelector:
              matchLabels:
                app.kubernetes.io/component: metadata-server
                app.kubernetes.io/name: distribute
            topologyKey: kubernetes.io/hostname
      automountServiceAccountToken: false
      containers:
      - env:
        - name: DFS_ID
          valueFrom:
            fieldRef:
              fieldPath: metadata.name
        - name: DFS_ADVERTISE
          value: $(DFS_ID).metadata.dfs.svc:8080
        - name: DFS_DATA_DIR
          value: /data
        - name: DFS_CA
          value: /etc/dfs/ca.pem
        - name: DFS_CERT
          value: /etc/dfs/cert.pem
        - name: DFS_KEY
          value: /etc/dfs/key.pem
        - name: DFS_MASTER_KEY_FILE
          value: /etc/dfs-keys/master.key
        - name: DFS_ADMIN_KEY_FILE
          value: /etc/dfs-keys/admin.key
        - name: K8S_NODE_NAME
          valueFrom:
            fieldRef:
              fieldPath: spec.nodeName
        envFrom:
        - configMapRef:
            name: metadata-settings
        image: distribute/metadata-server:1.0.0-rc.3
        imagePullPolicy: IfNotPresent
        lifecycle:
          preStop:
            sleep:
              seconds: 3
        livenessProbe:
          failureThreshold: 6
          httpGet:
            path: /health
            port: api
            scheme: HTTPS
          periodSeconds: 10
          timeoutSeconds: 5
        name: metadata-server
        ports:
        - containerPort: 8080
          name: api
        - containerPort: 9090
          name: metrics
        readinessProbe:
          failureThreshold: 2
          httpGet:
            path: /ready
            port: api
            scheme: HTTPS
          periodSeconds: 5
          timeoutSeconds: 5
        resources:
          limits:
            memory: 8Gi
          requests:
            cpu: "2"
            memory: 4Gi
        securityContext:
          allowPrivilegeEscalation: false
          capabilities:
            drop:
            - ALL
          readOnlyRootFilesystem: true
        startupProbe:
          failureThreshold: 1800
          httpGet:
            path: /health
            port: api
            scheme: HTTPS
          periodSeconds: 2
          timeoutSeconds: 5
        volumeMounts:
        - mountPath: /data
          name: data
        - mountPath: /etc/dfs/ca.pem
          name: tls
          readOnly: true
          subPath: ca.pem
        - mountPath: /etc/dfs/cert.pem
          name: tls
          readOnly: true
          subPathExpr: $(DFS_ID).pem
        - mountPath: /etc/dfs/key.pem
          name: tls
          readOnly: true
          subPathExpr: $(DFS_ID).key
        - mountPath: /etc/dfs-keys
          name: keys
          readOnly: true
      enableServiceLinks: false
      securityContext:
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        runAsGroup: 10001
        runAsNonRoot: true
        runAsUser: 10001
        seccompProfile:
          type: RuntimeDefault
      serviceAccountName: metadata-server
      terminationGracePeriodSeconds: 60
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: metadata-server
            app.kubernetes.io/name: distribute
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      volumes:
      - name: tls
        secret:
          defaultMode: 256
          secretName: metadata-tls
      - name: keys
        secret:
          defaultMode: 256
          secretName: cluster-keys
  updateStrategy:
    type: OnDelete
  volumeClaimTemplates:
  - apiVersion: v1
    kind: PersistentVolumeClaim
    metadata:
      labels:
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
      name: data
    spec:
      accessModes:
      - ReadWriteOnce
      resources:
        requests:
          storage: 100Gi
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: chunk
  namespace: dfs
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: chunk-server
      app.kubernetes.io/name: distribute
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: gateway
  namespace: dfs
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: gateway
      app.kubernetes.io/name: distribute
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: metadata
  namespace: dfs
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/component: metadata-server
      app.kubernetes.io/name: distribute
  unhealthyPodEvictionPolicy: IfHealthyBudget
---
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: gateway
  namespace: dfs
spec:
  behavior:
    scaleDown:
      policies:
      - periodSeconds: 60
        type: Pods
        value: 1
      stabilizationWindowSeconds: 300
  maxReplicas: 20
  metrics:
  - resource:
      name: cpu
      target:
        averageUtilization: 80
        type: Utilization
    type: Resource
  minReplicas: 2
  scaleTargetRef:
    apiVersion: apps/v1
    kind: Deployment
    name: gateway
---
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  labels:
    app.kubernetes.io/component: monitoring
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: distribute
  namespace: dfs
spec:
  endpoints:
  - interval: 15s
    path: /metrics
    port: metrics
  namespaceSelector:
    matchNames:
    - dfs
  selector:
    matchExpressions:
    - key: app.kubernetes.io/component
      operator: In
      values:
      - metadata-server
      - chunk-server
      - gateway
      - ipfs-bridge
    matchLabels:
      app.kubernetes.io/name: distribute
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: network
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: chunk-server
  namespace: dfs
spec:
  egress:
  - ports:
    - port: 8080
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: metadata-server
          app.kubernetes.io/name: distribute
  - ports:
    - port: 3001
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: chunk-server
          app.kubernetes.io/name: distribute
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: metadata-server
          app.kubernetes.io/name: distribute
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: chunk-server
          app.kubernetes.io/name: distribute
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: gateway
          app.kubernetes.io/name: distribute
    - namespaceSelector:
        matchLabels:
          dfs/client: "true"
      podSelector:
        matchLabels:
          dfs/client: "true"
    - podSelector:
        matchLabels:
          dfs/client: "true"
    ports:
    - port: 3001
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          dfs/metrics: "true"
    ports:
    - port: 9090
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: chunk-server
      app.kubernetes.io/name: distribute
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: network
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: clients
  namespace: dfs
spec:
  egress:
  - {}
  podSelector:
    matchLabels:
      app.kubernetes.io/name: distribute
      dfs/client: "true"
  policyTypes:
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: network
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: deny
  namespace: dfs
spec:
  podSelector: {}
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: network
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: gateway
  namespace: dfs
spec:
  egress:
  - ports:
    - port: 8080
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: metadata-server
          app.kubernetes.io/name: distribute
  - ports:
    - port: 3001
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: chunk-server
          app.kubernetes.io/name: distribute
  ingress:
  - ports:
    - port: 9000
      protocol: TCP
    - port: 9001
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          dfs/metrics: "true"
    ports:
    - port: 9090
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: gateway
      app.kubernetes.io/name: distribute
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: network
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: identity-provider
  namespace: dfs
spec:
  egress:
  - to:
    - namespaceSelector:
        matchLabels:
          dfs/identity-provider: "true"
      podSelector:
        matchLabels:
          dfs/identity-provider: "true"
  podSelector:
    matchLabels:
      app.kubernetes.io/component: metadata-server
      app.kubernetes.io/name: distribute
  policyTypes:
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: network
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: metadata-server
  namespace: dfs
spec:
  egress:
  - ports:
    - port: 8080
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: metadata-server
          app.kubernetes.io/name: distribute
  - ports:
    - port: 3001
      protocol: TCP
    to:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: chunk-server
          app.kubernetes.io/name: distribute
  ingress:
  - from:
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: metadata-server
          app.kubernetes.io/name: distribute
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: chunk-server
          app.kubernetes.io/name: distribute
    - podSelector:
        matchLabels:
          app.kubernetes.io/component: gateway
          app.kubernetes.io/name: distribute
    - namespaceSelector:
        matchLabels:
          dfs/client: "true"
      podSelector:
        matchLabels:
          dfs/client: "true"
    - podSelector:
        matchLabels:
          dfs/client: "true"
    ports:
    - port: 8080
      protocol: TCP
  - from:
    - namespaceSelector:
        matchLabels:
          dfs/metrics: "true"
    ports:
    - port: 9090
      protocol: TCP
  podSelector:
    matchLabels:
      app.kubernetes.io/component: metadata-server
      app.kubernetes.io/name: distribute
  policyTypes:
  - Ingress
  - Egress
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  labels:
    app.kubernetes.io/component: network
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
  name: resolve-names
  namespace: dfs
spec:
  egress:
  - ports:
    - port: 53
      protocol: UDP
    - port: 53
      protocol: TCP
    to:
    - namespaceSelector:
        matchLabels:
          kubernetes.io/metadata.name: kube-system
      podSelector:
        matchLabels:
          k8s-app: kube-dns
  podSelector:
    matchLabels:
      app.kubernetes.io/name: distribute
  policyTypes:
  - Egress
