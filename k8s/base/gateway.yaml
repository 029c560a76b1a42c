# Made by scripts/k8s.sh render out of k8s/chart/templates/gateway.yaml. Do not edit.
---
apiVersion: v1
kind: ServiceAccount
metadata:
  name: gateway
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
automountServiceAccountToken: false
---
# A gateway keeps no data, so any of them serves any request.
apiVersion: v1
kind: Service
metadata:
  name: gateway
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  selector:
    app.kubernetes.io/name: distribute
    app.kubernetes.io/component: gateway
  ports:
    - { name: s3, port: 9000, targetPort: s3 }
    - { name: web, port: 9001, targetPort: web }
---
# Only Prometheus uses this one. So metrics are not offered to clients, whatever the other Service becomes.
apiVersion: v1
kind: Service
metadata:
  name: gateway-metrics
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  clusterIP: None
  selector:
    app.kubernetes.io/name: distribute
    app.kubernetes.io/component: gateway
  ports:
    - { name: metrics, port: 9090, targetPort: metrics }
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: gateway
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  # New pods are ready before old ones stop.
  strategy: { type: RollingUpdate, rollingUpdate: { maxSurge: 1, maxUnavailable: 0 } }
  selector:
    matchLabels:
      app.kubernetes.io/name: distribute
      app.kubernetes.io/component: gateway
  template:
    metadata:
      labels:
        app.kubernetes.io/component: gateway
        app.kubernetes.io/instance: dfs
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
      annotations:
        checksum/settings: cd51116d44d60daaaaa1a1d4b907f1e20e81256e7e06f2a9f2baf9f81c825f5c
        kubectl.kubernetes.io/default-container: gateway
    spec:
      serviceAccountName: gateway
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
                  app.kubernetes.io/component: gateway
                  app.kubernetes.io/name: distribute
              topologyKey: kubernetes.io/hostname
            weight: 100
      topologySpreadConstraints:
      - labelSelector:
          matchLabels:
            app.kubernetes.io/component: gateway
            app.kubernetes.io/name: distribute
        maxSkew: 1
        topologyKey: topology.kubernetes.io/zone
        whenUnsatisfiable: ScheduleAnyway
      containers:
        - name: gateway
          image: "distribute/gateway:1.0.0-rc.3"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: { drop: [ALL] }
          envFrom:
            - configMapRef: { name: gateway-settings }
          livenessProbe:
            httpGet: { path: /health, port: web, scheme: HTTPS }
            failureThreshold: 6
            periodSeconds: 10
            timeoutSeconds: 5
          readinessProbe:
            httpGet: { path: /ready, port: web, scheme: HTTPS }
            failureThreshold: 2
            periodSeconds: 5
            timeoutSeconds: 5
          resources:
            limits:
              memory: 768Mi
            requests:
              cpu: 500m
              memory: 256Mi
          env:
            # Not the pod's name: the autoscaler makes pods with names for which there is no certificate.
            - { name: DFS_ID, value: gateway }
            - { name: DFS_DOMAIN, valueFrom: { fieldRef: { fieldPath: spec.nodeName } } }
            - { name: DFS_CA, value: /etc/dfs/ca.pem }
            - { name: DFS_CERT, value: /etc/dfs/cert.pem }
            - { name: DFS_KEY, value: /etc/dfs/key.pem }
          ports:
            - { name: s3, containerPort: 9000 }
            - { name: web, containerPort: 9001 }
            - { name: metrics, containerPort: 9090 }
          # Gives the Service time to drop this pod before it takes no more requests.
          lifecycle: { preStop: { sleep: { seconds: 3 } } }
          volumeMounts:
            - { name: tls, mountPath: /etc/dfs, readOnly: true }
      volumes:
        - { name: tls, secret: { secretName: gateway-tls, defaultMode: 256 } } # 0400
---
# Sealing content and MD5 hashes take CPU time, and memory is bounded. So the CPU says how many gateways are needed.
apiVersion: autoscaling/v2
kind: HorizontalPodAutoscaler
metadata:
  name: gateway
  namespace: "dfs"
  labels:
    app.kubernetes.io/component: gateway
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  scaleTargetRef: { apiVersion: apps/v1, kind: Deployment, name: gateway }
  minReplicas: 2
  maxReplicas: 10
  metrics:
    - type: Resource
      resource: { name: cpu, target: { type: Utilization, averageUtilization: 80 } }
  behavior:
    # Uploads go on for a while on a pod that is taken away, and end there. So pods go slowly.
    scaleDown:
      policies:
      - periodSeconds: 60
        type: Pods
        value: 1
      stabilizationWindowSeconds: 300
