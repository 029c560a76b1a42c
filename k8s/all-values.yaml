# Turns on everything that the chart has, for scripts/k8s.sh check.
image: { registry: "registry.example:5000/storage/", tag: 12345678, pullSecrets: [one, { name: two }] }
commonLabels: { team: storage }
commonAnnotations: { example.com/tier: 1 }
podSecurityContext: { supplementalGroups: [1000680000] }
extraObjects:
  - { apiVersion: v1, kind: ConfigMap, metadata: { name: '{{ include "dfs.name" (list . "dfs-map") }}' } }
  - |
    apiVersion: v1
    kind: ConfigMap
    metadata: { name: {{ include "dfs.name" (list . "dfs-text") }} }
zones: { enabled: true }
metadata:
  replicas: 5
  antiAffinity: required
  storage: { className: fast }
  settings: { DFS_BLOCK_CACHE_BYTES: 1073741824, DFS_READ_LEASE: false, DFS_OIDC_PROVIDERS_FILE: /etc/sso/providers.toml }
  nodeSelector: { disks: ssd }
  tolerations: [{ key: storage, operator: Exists }]
  priorityClassName: storage
  topologySpreadConstraints: [{ maxSkew: 1, topologyKey: rack, whenUnsatisfiable: DoNotSchedule }]
  startupProbe: { initialDelaySeconds: 5 }
  podAnnotations: { example.com/port: 9090 }
  extraEnv: [{ name: DFS_WEBHOOK, valueFrom: { secretKeyRef: { name: webhook, key: url } } }]
  extraVolumes: [{ name: sso, secret: { secretName: sso, defaultMode: 256 } }]
  extraVolumeMounts: [{ name: sso, mountPath: /etc/sso, readOnly: true }]
chunk: { replicas: 6 }
gateway:
  autoscaling: { enabled: false }
  service: { type: LoadBalancer, ipFamilyPolicy: PreferDualStack, annotations: { example.com/internal: "true" } }
  hosts: [s3.example.com, 192.0.2.7]
  publicTlsSecret: public
  trustedProxies: [10.1.0.0/16, 10.2.0.0/16]
ingress:
  enabled: true
  className: nginx
  hosts: { s3: s3.example.com, web: files.example.com, console: console.example.com }
  tlsSecret: public
  wildcard: true
httpRoute: { enabled: true, parentRefs: [{ name: public }], hosts: { s3: s3.example.net } }
backup:
  content:
    enabled: true
    target: s3://backups/dfs
    credentialsSecret: offsite
    endpoint: https://offsite.example.com
    caSecret: offsite-ca
monitoring:
  serviceMonitor: { enabled: true, labels: { release: prometheus } }
  prometheusRule: { enabled: true }
  dashboard: { enabled: true }
buckets:
  - { name: photos, versioning: on, trashRetention: 7d }
  - { name: archive, erasure: 4+2 }
s3Keys:
  - { secretName: photos-s3, buckets: [photos], access: write }
csi:
  enabled: true
  kubeletDir: /var/lib/k0s/kubelet/
  hostPID: true
  storageClass: { reclaimPolicy: Delete, parameters: { copies: 2, versioning: on }, mountOptions: [strict] }
bridge:
  enabled: true
  bootstrap: [/ip4/192.0.2.8/tcp/4001/p2p/PEER]
  advertise: [/ip4/192.0.2.7/tcp/4001]
  service: { type: LoadBalancer }
dfsctl: { nodeSelector: { disks: ssd } }
networkPolicy:
  metadataEgress: [{ to: [{ ipBlock: { cidr: 192.0.2.9/32 } }], ports: [{ port: 443 }] }]
