# Made by scripts/k8s.sh render out of k8s/chart/templates/metadata.yaml. Do not edit.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: metadata-server
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
automountServiceAccountToken: false
---
# Names the pods, also before they are ready: the members of a new cluster must find each other to become so.
apiVersion: v1
kind: Service
metadata:
  name: metadata
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: distribute
    app.kubernetes.io/component: metadata-server
  ports:
    - { name: api, port: 8080, targetPort: api }
    - { name: metrics, port: 9090, targetPort: metrics }
---
# One address for REST. It leads only to members that are ready.
apiVersion: v1
kind: Service
metadata:
  name: api
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  selector:
    app.kubernetes.io/name: distribute
    app.kubernetes.io/component: metadata-server
  ports:
    - { name: api, port: 8080, targetPort: api }
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: metadata
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: metadata-server
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  serviceName: metadata
  replicas: 3
  # All pods start at once, because none is ready before a majority runs.
  podManagementPolicy: Parallel
  # With Parallel, a RollingUpdate stops a pod while one with a lower number is down or lags, and the majority is gone.
  updateStrategy: { type: OnDelete }
  # Cluster DNS may give out the old address of a replaced pod for so long, so the next one must not stop sooner.
  minReadySeconds: 30
  selector:
    matchLabels:
      app.kubernetes.io/name: distribute
      app.kubernetes.io/component: metadata-server
  template:
    metadata:
      labels:
        app.kubernetes.io/component: metadata-server
        app.kubernetes.io/instance: dfs
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
      annotations:
        checksum/settings: b2430df9aacf9a0ea5b58c76484d065671baa00195e86d758508507f39a1e665
        kubectl.kubernetes.io/default-container: metadata-server
    spec:
      serviceAccountName: metadata-server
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
                  app.kubernetes.io/component: metadata-server
                  app.kubernetes.io/name: distribute
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: metadata-server
            app.kubernetes.io/name: distribute
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: metadata-server
          image: "distribute/metadata-server:1.0.0-rc.3"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          envFrom:
            - configMapRef: { name: metadata-settings }
          livenessProbe:
            httpGet: { path: /health, port: api, scheme: HTTPS }
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /ready, port: api, scheme: HTTPS }
            failureThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 5
          startupProbe:
            httpGet: { path: /health, port: api, scheme: HTTPS }
            failureThreshold: 1800
            periodSeconds: 2
            timeoutSeconds: 5
          resources:
            limits:
              memory: 2Gi
            requests:
              cpu: 500m
              memory: 1Gi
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
            - { name: K8S_NODE_NAME, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
          ports:
            - { name: api, containerPort: 8080 }
            - { name: metrics, containerPort: 9090 }
          # Gives the Service `api` time to drop this pod before it refuses calls.
          lifecycle: { preStop: { sleep: { seconds: 3 } } }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /etc/dfs/ca.pem, subPath: ca.pem, readOnly: true }
            - { name: tls, mountPath: /etc/dfs/cert.pem, subPathExpr: $(DFS_ID).pem, readOnly: true }
            - { name: tls, mountPath: /etc/dfs/key.pem, subPathExpr: $(DFS_ID).key, readOnly: true }
            - { name: keys, mountPath: /etc/dfs-keys, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: metadata-tls, defaultMode: 256 } } # 0400
        - { name: keys, secret: { secretName: "cluster-keys", defaultMode: 256 } }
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
        resources: { requests: { storage: 20Gi } }
