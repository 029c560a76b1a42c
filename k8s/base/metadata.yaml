# Gives the pods names such as metadata-0.metadata.dfs.svc. The names also exist before a pod is ready, because the members of a
# new cluster must find each other before any of them is.
apiVersion: v1
kind: Service
metadata:
  name: metadata
  labels: { app.kubernetes.io/component: metadata-server }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: metadata-server }
  ports:
    - { name: api, port: 8080, targetPort: api }
    - { name: metrics, port: 9090, targetPort: metrics }
---
# One address for REST. It leads only to members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: api
  labels: { app.kubernetes.io/component: metadata-server }
spec:
  selector: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: metadata-server }
  ports:
    - { name: api, port: 8080, targetPort: api }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: metadata-server
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: metadata
  labels: { app.kubernetes.io/component: metadata-server }
spec:
  serviceName: metadata
  replicas: 3
  # All pods start at once, because none is ready before a majority runs.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate stops a pod while one with a lower number is down or lags, and the majority is gone.
  # scripts/k8s-rollout.sh replaces a pod only while all others are ready.
  updateStrategy: { type: OnDelete }
  minReadySeconds: 10
  # Volumes are kept, because their data cannot be made again.
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: metadata-server }
  template:
    metadata:
      labels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: metadata-server }
    spec:
      serviceAccountName: metadata-server
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After SIGTERM a member takes no new calls, hands over the lead, and stops. This takes about ten seconds.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        # The group lets the server write to its volume and read its keys.
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      # Avoids two members on one machine, because they would fail together. Some overlays forbid it.
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: metadata-server }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: metadata-server }
      containers:
        - name: metadata-server
          image: distribute/metadata-server
          imagePullPolicy: IfNotPresent
          env:
            # The member has the name of its pod, and this name is in its certificate.
            - { name: DFS_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: DFS_ADVERTISE, value: "$(DFS_ID).metadata.dfs.svc:8080" }
            - { name: DFS_DATA_DIR, value: /data }
            - { name: DFS_CA, value: /etc/dfs/ca.pem }
            - { name: DFS_CERT, value: /etc/dfs/cert.pem }
            - { name: DFS_KEY, value: /etc/dfs/key.pem }
            - { name: DFS_MASTER_KEY_FILE, value: /etc/dfs-keys/master.key }
            - { name: DFS_ADMIN_KEY_FILE, value: /etc/dfs-keys/admin.key }
          envFrom:
            - configMapRef: { name: metadata-settings }
          ports:
            - { name: api, containerPort: 8080 }
            - { name: metrics, containerPort: 9090 }
          # A member has two minutes to open its databases and read its log.
          startupProbe:
            httpGet: { path: /health, port: api, scheme: HTTPS }
            periodSeconds: 2
            failureThreshold: 60
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /health, port: api, scheme: HTTPS }
            periodSeconds: 10
            failureThreshold: 6
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /ready, port: api, scheme: HTTPS }
            periodSeconds: 5
            failureThreshold: 2
            timeoutSeconds: 5
          # Gives the Service `api` time to drop this pod before it refuses calls.
          lifecycle: { preStop: { sleep: { seconds: 3 } } }
          resources:
            requests: { cpu: 500m, memory: 1Gi }
            limits: { memory: 2Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            # Mounts only its own certificate and key from the Secret of all members.
            - { name: tls, mountPath: /etc/dfs/ca.pem, subPath: ca.pem, readOnly: true }
            - { name: tls, mountPath: /etc/dfs/cert.pem, subPathExpr: $(DFS_ID).pem, readOnly: true }
            - { name: tls, mountPath: /etc/dfs/key.pem, subPathExpr: $(DFS_ID).key, readOnly: true }
            - { name: keys, mountPath: /etc/dfs-keys, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: metadata-tls, defaultMode: 256 } } # 0400
        - { name: keys, secret: { secretName: cluster-keys, defaultMode: 256 } } # 0400
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 20Gi } }
