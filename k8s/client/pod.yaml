# A pod with dfsctl for an administrator: kubectl apply -f k8s/client/pod.yaml, then
#   kubectl -n dfs-client exec -it dfsctl -- dfsctl cluster status
# It is for scripts that need a pod of this name. Prefer deployment.yaml: `kubectl drain` refuses this pod.
# Make its Namespace and the Secret dfsctl first: see docs/operations/kustomize.md.
apiVersion: v1
kind: Pod
metadata:
  name: dfsctl
  namespace: dfs-client
  labels: { app.kubernetes.io/name: distribute, app.kubernetes.io/component: dfsctl, dfs/client: "true" }
spec:
  automountServiceAccountToken: false
  enableServiceLinks: false
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: dfsctl
      image: distribute/dfsctl:1.0.0-rc.3
      imagePullPolicy: IfNotPresent
      # Does nothing until somebody uses it.
      command: [sleep, infinity]
      resources:
        requests: { cpu: 50m, memory: 64Mi }
        limits: { memory: 1Gi }
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: config, mountPath: /etc/dfs, readOnly: true }
        - { name: tmp, mountPath: /tmp }
  volumes:
    - { name: config, secret: { secretName: dfsctl, defaultMode: 256 } } # 0400
    - { name: tmp, emptyDir: { sizeLimit: 256Mi } }
