# Made by scripts/k8s.sh render out of k8s/chart/templates/chunk.yaml. Do not edit.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: chunk-server
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
automountServiceAccountToken: false
---
# Names the pods, also before they are ready. Clients and other chunk servers call each pod by its name.
apiVersion: v1
kind: Service
metadata:
  name: chunk
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: distribute
    app.kubernetes.io/component: chunk-server
  ports:
    - { name: data, port: 3001, targetPort: data }
    - { name: metrics, port: 9090, targetPort: metrics }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: chunk
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: chunk-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  serviceName: chunk
  replicas: 3
  podManagementPolicy: Parallel
  # A RollingUpdate would stop a pod while one with a lower number is down.
  updateStrategy: { type: OnDelete }
  # Cluster DNS may give out the old address of a replaced pod for so long, so the next one must not stop sooner.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: distribute
      app.kubernetes.io/component: chunk-server
  template:
    metadata:
      labels:
        app.kubernetes.io/component: chunk-server
        app.kubernetes.io/instance: dfs
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
      annotations:
        checksum/settings: a8791ee6d35324d06b6c46f3470c9fe3a68975ad9f084f191cba2ecf5aa3578c
        kubectl.kubernetes.io/default-container: chunk-server
    spec:
      serviceAccountName: chunk-server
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
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
          - podAffinityTerm:
              labelSelector:
                matchLabels:
                  app.kubernetes.io/component: chunk-server
                  app.kubernetes.io/name: distribute
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: chunk-server
            app.kubernetes.io/name: distribute
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: chunk-server
          image: "distribute/chunk-server:1.0.0-rc.3"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          envFrom:
            - configMapRef: { name: chunk-settings }
          livenessProbe:
            httpGet: { path: /health, port: data, scheme: HTTPS }
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /ready, port: data, scheme: HTTPS }
            failureThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 5
          startupProbe:
            httpGet: { path: /health, port: data, scheme: HTTPS }
            failureThreshold: 1800
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 500m
              memory: 512Mi
          env:
            - { name: DFS_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: DFS_ADVERTISE, value: "$(DFS_ID).chunk.dfs.svc:3001" }
            - { name: DFS_DOMAIN, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: DFS_DATA_DIR, value: /data }
            - { name: DFS_CA, value: /etc/dfs/ca.pem }
            - { name: DFS_CERT, value: /etc/dfs/cert.pem }
            - { name: DFS_KEY, value: /etc/dfs/key.pem }
            - { name: K8S_NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          ports:
            - { name: data, containerPort: 3001 }
            - { name: metrics, containerPort: 9090 }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /etc/dfs/ca.pem, subPath: ca.pem, readOnly: true }
            - { name: tls, mountPath: /etc/dfs/cert.pem, subPathExpr: $(DFS_ID).pem, readOnly: true }
            - { name: tls, mountPath: /etc/dfs/key.pem, subPathExpr: $(DFS_ID).key, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: chunk-tls, defaultMode: 256 } } # 0400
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
        resources: { requests: { storage: 100Gi } }
