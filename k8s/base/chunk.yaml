# Gives the pods names such as chunk-0.chunk.dfs.svc. Clients and other chunk servers call each pod by its name. The names also
# exist before a pod is ready, because others must reach it already then.
apiVersion: v1
kind: Service
metadata:
  name: chunk
  labels: { app.kubernetes.io/component: chunk-server }
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: chunk-server }
  ports:
    - { name: data, port: 3001, targetPort: data }
    - { name: metrics, port: 9090, targetPort: metrics }
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: chunk-server
automountServiceAccountToken: false
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: chunk
  labels: { app.kubernetes.io/component: chunk-server }
spec:
  serviceName: chunk
  replicas: 3
  podManagementPolicy: Parallel
  # scripts/k8s-rollout.sh replaces the pods, for the reason given in metadata.yaml.
  updateStrategy: { type: OnDelete }
  # Longer than it takes until a restarted node counts as up.
  minReadySeconds: 20
  persistentVolumeClaimRetentionPolicy: { whenDeleted: Retain, whenScaled: Retain }
  selector:
    matchLabels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: chunk-server }
  template:
    metadata:
      labels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: chunk-server }
    spec:
      serviceAccountName: chunk-server
      automountServiceAccountToken: false
      enableServiceLinks: false
      # After SIGTERM, running transfers get ten seconds. Then the store closes.
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: { type: RuntimeDefault }
      affinity:
        podAntiAffinity:
          preferredDuringSchedulingIgnoredDuringExecution:
            - weight: 100
              podAffinityTerm:
                topologyKey: kubernetes.io/hostname
                labelSelector:
                  matchLabels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: chunk-server }
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: topology.kubernetes.io/zone
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: chunk-server }
      containers:
        - name: chunk-server
          image: distribute/chunk-server
          imagePullPolicy: IfNotPresent
          env:
            - { name: DFS_ID, valueFrom: { fieldRef: { fieldPath: metadata.name } } }
            - { name: DFS_ADVERTISE, value: "$(DFS_ID).chunk.dfs.svc:3001" }
            # The failure domain is the machine, so copies go to different machines. For zones see components/zone-domain.
            - { name: DFS_DOMAIN, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: DFS_DATA_DIR, value: /data }
            - { name: DFS_CA, value: /etc/dfs/ca.pem }
            - { name: DFS_CERT, value: /etc/dfs/cert.pem }
            - { name: DFS_KEY, value: /etc/dfs/key.pem }
          envFrom:
            - configMapRef: { name: chunk-settings }
          ports:
            - { name: data, containerPort: 3001 }
            - { name: metrics, containerPort: 9090 }
          # If the index was lost, the server first reads all segments to make a new one.
          startupProbe:
            httpGet: { path: /health, port: data, scheme: HTTPS }
            periodSeconds: 5
            failureThreshold: 360
            timeoutSeconds: 5
          livenessProbe:
            httpGet: { path: /health, port: data, scheme: HTTPS }
            periodSeconds: 10
            failureThreshold: 6
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /ready, port: data, scheme: HTTPS }
            periodSeconds: 5
            failureThreshold: 2
            timeoutSeconds: 5
          resources:
            requests: { cpu: 500m, memory: 512Mi }
            limits: { memory: 1Gi }
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: data, mountPath: /data }
            - { name: tls, mountPath: /etc/dfs/ca.pem, subPath: ca.pem, readOnly: true }
            - { name: tls, mountPath: /etc/dfs/cert.pem, subPathExpr: $(DFS_ID).pem, readOnly: true }
            - { name: tls, mountPath: /etc/dfs/key.pem, subPathExpr: $(DFS_ID).key, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: chunk-tls, defaultMode: 256 } } # 0400
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        resources: { requests: { storage: 100Gi } }
