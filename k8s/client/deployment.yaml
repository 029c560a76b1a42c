# Made by scripts/k8s.sh render out of k8s/chart/templates/client.yaml. Do not edit.
---
# For an administrator: kubectl exec -i deploy/dfsctl -- dfsctl cluster status
apiVersion: apps/v1
kind: Deployment
metadata:
  name: dfsctl
  namespace: "dfs-client"
  labels:
    app.kubernetes.io/component: dfsctl
    app.kubernetes.io/name: distribute
    app.kubernetes.io/part-of: distribute
spec:
  replicas: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: distribute
      app.kubernetes.io/component: dfsctl
  template:
    metadata:
      labels:
        app.kubernetes.io/component: dfsctl
        app.kubernetes.io/instance: dfs
        app.kubernetes.io/name: distribute
        app.kubernetes.io/part-of: distribute
        dfs/client: "true"
    spec:
      automountServiceAccountToken: false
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
        - name: dfsctl
          image: "distribute/dfsctl:1.0.0-rc.3"
          imagePullPolicy: IfNotPresent
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: false
            capabilities: { drop: [ALL] }
          resources:
            limits:
              memory: 1Gi
            requests:
              cpu: 50m
              memory: 64Mi
          command: [bash, -c, "trap 'exit 0' TERM; sleep infinity & wait"]
          volumeMounts:
            - { name: config, mountPath: /etc/dfs, readOnly: true }
      volumes:
        - { name: config, secret: { secretName: dfsctl, defaultMode: 256 } } # 0400
