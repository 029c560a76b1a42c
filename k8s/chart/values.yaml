# docs/operations/kubernetes.md explains each topic. values-small.yaml and values-production.yaml are starting points.

# As a subchart, it also takes `enabled` for the parent's condition, global.imageRegistry and global.imagePullSecrets.

# "standalone" is one pod with one volume, for laptops and CI: see the section of that name. A release keeps its mode.
mode: cluster

# Put before the name of every object. By default the release "dfs" has none, and any other has "RELEASE-". Claims and
# Secrets are found by name, so never change it for a cluster that exists.
namePrefix: null

image:
  # The images are REGISTRY/metadata-server, REGISTRY/chunk-server, and so on.
  # Without a host in it, global.imageRegistry is put before it.
  registry: distribute
  # Default: the chart's appVersion.
  tag: ""
  # By image, such as { gateway: "sha256:..." }. A digest overrides the tag, so change it with each release.
  digests: {}
  # "Never" applies until you name a registry: in a public one, "distribute" is not ours.
  pullPolicy: IfNotPresent
  pullSecrets: []

logLevel: info

# For the names in certificates.
clusterDomain: cluster.local

# On every object of the chart, and the labels on its pods too. The chart's own win.
commonLabels: {}
commonAnnotations: {}

# More manifests, as maps or strings. Each is a template.
extraObjects: []

# Merged over the chart's, in which runAsUser, runAsGroup and fsGroup are 10001. Choose them before the install: the
# files on the volumes belong to them.
podSecurityContext: {}
# Leaves these three out, as OpenShift requires.
platformAssignsUid: false

keys:
  # A Secret of your own with master.key and admin.key. No job then makes a root, so yours can stay offline, and the
  # Secrets with the certificates are yours to make too.
  existingSecret: ""

tls:
  # A sidecar hands each metadata and chunk server its own certificate whenever the Secret changes.
  # false: no sidecar, and a new certificate needs a new pod.
  reload: true

# The jobs that make keys and certificates, drain, replace pods, and make buckets. Without them, those steps are yours.
hooks:
  enabled: true
  # A job fails when nothing has moved for so long. Give helm a --timeout that is longer than the whole rollout.
  patienceSeconds: 1800
  # Replaces a pod only when `dfsctl machine ok-to-stop` agrees, which it never does while a file has only one copy.
  # false: as soon as all other pods of its kind are ready.
  okToStop: true
  # When certificates that are due are renewed, beside each upgrade. Empty: only then.
  renewSchedule: "17 4 * * 1"
  # Of the Jobs.
  annotations: {}
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 256Mi }

zones:
  # Spreads copies over zones first. Pods must have the label topology.kubernetes.io/zone: Kubernetes 1.35 sets it, and
  # 1.33 and 1.34 do with the feature gate PodTopologyLabelsAdmission.
  enabled: false

metadata:
  # 3 members survive the loss of one, and 5 that of two.
  replicas: 3
  # "required" never puts two on one machine. A pod can then move only to a spare machine.
  antiAffinity: preferred
  storage: { size: 20Gi, className: "" }
  resources:
    requests: { cpu: 500m, memory: 1Gi }
    limits: { memory: 2Gi }
  # Any setting of the program, such as DFS_BLOCK_CACHE_BYTES: 1073741824.
  settings: {}
  # Every kind of server takes these, and so do dfsctl, hooks and backup. The last two are scheduled like dfsctl by default.
  podLabels: {}
  podAnnotations: {}
  nodeSelector: {}
  tolerations: []
  priorityClassName: ""
  # Applies beside antiAffinity.
  affinity: {}
  # Default: servers spread over zones where they can. Without a labelSelector, a server's constraint counts its own kind.
  topologySpreadConstraints: []
  # Every kind of server takes these. Probes take timings, such as { periodSeconds: 10, failureThreshold: 720 }. By default,
  # a server with data has an hour to start, and is restarted after a minute without a response.
  startupProbe: {}
  livenessProbe: {}
  readinessProbe: {}
  extraEnv: []
  extraVolumes: []
  extraVolumeMounts: []

chunk:
  replicas: 3
  antiAffinity: preferred
  # What fails together: "node" or "zone".
  failureDomain: node
  storage: { size: 100Gi, className: "" }
  resources:
    requests: { cpu: 500m, memory: 512Mi }
    limits: { memory: 1Gi }
  settings: {}

gateway:
  # Without autoscaling, there are minReplicas gateways. "behavior" is merged over the autoscaler's.
  autoscaling: { enabled: true, minReplicas: 2, maxReplicas: 10, cpuPercent: 80, behavior: {} }
  antiAffinity: preferred
  # It also takes ipFamilyPolicy, such as PreferDualStack.
  service: { type: ClusterIP, annotations: {} }
  # More names and IP addresses for the gateways' certificate, for clients that come through a load balancer.
  hosts: []
  # A Secret of the type kubernetes.io/tls, such as one of cert-manager, which clients get instead of that certificate.
  publicTlsSecret: ""
  # Networks of proxies whose X-Forwarded-For and X-Forwarded-Proto count.
  trustedProxies: []
  # With which share links begin. Default: https:// and ingress.hosts.web.
  webUrl: ""
  # A gateway takes an eighth of its limit, and at least 512Mi. To use more of a higher limit, set DFS_MEMORY_BYTES in settings to
  # 256Mi less than the limit.
  resources:
    requests: { cpu: 500m, memory: 256Mi }
    limits: { memory: 768Mi }
  settings: {}

# The pod of mode: standalone. It takes what every kind of server takes, in place of metadata, chunk, gateway, backup and
# dfsctl. Of gateway, these still apply: service, hosts, publicTlsSecret, trustedProxies and webUrl.
standalone:
  storage: { size: 10Gi, className: "" }
  # No TLS: whoever sees the traffic can read files and console passwords.
  plainHttp: false
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 2Gi }
  settings: {}

console:
  enabled: true
  # As browsers reach it. Default: https:// and ingress.hosts.console. Without both, only `kubectl port-forward` does.
  url: ""

ingress:
  enabled: false
  className: ""
  # Each that is set gets a rule.
  hosts: { s3: "", web: "", console: "" }
  # Also BUCKET.HOST for the host of S3, for virtual-hosted-style requests.
  wildcard: false
  # The Secret with the certificate for these hosts. Default: the controller's own.
  tlsSecret: ""
  labels: {}
  # The controller must speak HTTPS to the gateways, and stream bodies of any length.
  annotations:
    nginx.ingress.kubernetes.io/backend-protocol: HTTPS
    nginx.ingress.kubernetes.io/proxy-body-size: "0"
    nginx.ingress.kubernetes.io/proxy-request-buffering: "off"
    nginx.ingress.kubernetes.io/proxy-buffering: "off"

# The same for Gateway API 1.4 or later: an HTTPRoute for each host, and a BackendTLSPolicy.
httpRoute:
  enabled: false
  # The HTTPS listener, such as [{ name: public, namespace: gateways, sectionName: https }].
  parentRefs: []
  hosts: { s3: "", web: "", console: "" }
  wildcard: false
  # A ConfigMap of yours, whose ca.crt verifies the gateways. Default: "gateway-ca" after namePrefix, or the public CAs
  # with gateway.publicTlsSecret.
  caConfigMap: ""
  # Of a request. 0s is no limit, and "" leaves it to the Gateway.
  timeout: 0s
  labels: {}
  annotations: {}

# "every" is the longest time between two runs of "schedule". The cluster reports a backup that is overdue by it.
backup:
  # Into the claim "backup", which `helm uninstall` keeps.
  metadata:
    enabled: true
    schedule: "17 2 * * *"
    every: 1d
    storage: { size: 40Gi, className: "", existingClaim: "" }
  # The whole cluster, to an S3 server elsewhere.
  content:
    enabled: false
    schedule: "17 3 * * *"
    every: 1d
    # s3://BUCKET/PREFIX
    target: ""
    # Has AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, and may have AWS_ENDPOINT_URL and AWS_REGION.
    credentialsSecret: ""
    endpoint: ""
    # Has ca.pem, for a server with a private CA.
    caSecret: ""
    # 0 keeps all snapshots.
    keepLast: 14
  # Of the CronJobs and their Jobs.
  annotations: {}
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 1Gi }

# The first two need the Prometheus operator. Their labels are those by which your Prometheus selects them.
monitoring:
  serviceMonitor: { enabled: false, interval: 15s, labels: {} }
  prometheusRule: { enabled: false, labels: {} }
  # A ConfigMap for Grafana's sidecar.
  dashboard: { enabled: false, labels: { grafana_dashboard: "1" } }

# Made if they are missing, and never deleted. For example:
#   - { name: photos, versioning: "on", trashRetention: 7d }
#   - { name: archive, erasure: 4+2 }
buckets: []

# S3 keys, each in a Secret that a pod can take with envFrom. For example:
#   - { secretName: photos-s3, buckets: [photos], access: write }
s3Keys: []

# Buckets as volumes of pods: docs/operations/kubernetes-volumes.md. It runs a privileged pod on each node.
csi:
  enabled: false
  # Of the CSIDriver and the StorageClass. Default: "distribute", after namePrefix. Volumes name it, so never change it.
  name: ""
  kubeletDir: /var/lib/kubelet
  # On each node, for what pods have written and the cluster does not have yet. It must outlive a reboot.
  stateDir: /var/lib/dfs-csi
  # Lets csi-node and csi-mounter see all processes of their node. Only then can a mount tell the close of a child process
  # from that of the file's writer; otherwise each commits.
  hostPID: false
  # The nodes whose pods can have volumes.
  nodeSelector: {}
  tolerations: [{ operator: Exists }]
  # An evicted mounter would take the mounts of its node with it.
  priorityClassName: system-node-critical
  # Of csi-node and csi-provisioner.
  resources:
    requests: { cpu: 10m, memory: 32Mi }
    limits: { memory: 512Mi }
  mounter:
    # For each volume of each pod.
    cacheSize: 64M
    spoolSize: 4G
    # Reaching a memory limit would end all mounts of the node.
    resources:
      requests: { cpu: 50m, memory: 256Mi }
  storageClass:
    enabled: true
    # Neither deletes a file. "Delete" removes the bucket of a deleted claim once it is empty.
    reclaimPolicy: Retain
    # Of new buckets: copies, erasure, trashRetention, versioning.
    parameters: {}
    mountOptions: []

# A bridge to IPFS.
bridge:
  enabled: false
  # Peers through which all others are found. Without any, the bridge calls nobody but the cluster.
  bootstrap: []
  # The addresses at which other peers reach it.
  advertise: []
  # For other peers.
  service: { type: ClusterIP, annotations: {} }
  # Only for its key. Many kinds of storage have no smaller volumes.
  storage: { size: 1Gi, className: "" }
  resources:
    requests: { cpu: 100m, memory: 256Mi }
    limits: { memory: 768Mi }
  settings: {}

# A pod for `kubectl exec deploy/dfsctl -- dfsctl`, with the first admin's key.
dfsctl:
  enabled: true
  resources:
    requests: { cpu: 50m, memory: 64Mi }
    limits: { memory: 1Gi }

networkPolicy:
  enabled: true
  # Also isolates the pods in the namespace that are not of this release.
  wholeNamespace: false
  # Where the cluster's DNS is, as peers of a NetworkPolicy. [] is anywhere, as a DNS cache on the node needs.
  dns:
    - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: kube-system } }
      podSelector: { matchLabels: { k8s-app: kube-dns } }
  # Those of its pods, not of its Service.
  dnsPorts: [53]
  # More egress rules for metadata servers, which call identity providers and webhooks.
  metadataEgress: []
