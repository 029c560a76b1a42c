# The settings that an operator may want to change. Each program lists all of them with `--help`. A change takes effect when
# the pods restart: see "Changing things" in docs/operations/kubernetes.md.
apiVersion: v1
kind: ConfigMap
metadata:
  name: metadata-settings
data:
  DFS_LOG_LEVEL: info
  DFS_LOG_FORMAT: json
  DFS_LISTEN: 0.0.0.0:8080
  DFS_METRICS_LISTEN: 0.0.0.0:9090
  # Used once, when the cluster is formed. Later members are added with `dfsctl cluster members add`.
  DFS_INITIAL_MEMBERS: "\
    metadata-0=metadata-0.metadata.dfs.svc:8080,\
    metadata-1=metadata-1.metadata.dfs.svc:8080,\
    metadata-2=metadata-2.metadata.dfs.svc:8080"
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: chunk-settings
data:
  DFS_LOG_LEVEL: info
  DFS_LOG_FORMAT: json
  DFS_LISTEN: 0.0.0.0:3001
  DFS_METRICS_LISTEN: 0.0.0.0:9090
  # The pods and not a Service with one address, because a chunk server must be able to find the leader.
  DFS_METADATA: "\
    metadata-0.metadata.dfs.svc:8080,\
    metadata-1.metadata.dfs.svc:8080,\
    metadata-2.metadata.dfs.svc:8080"
  # How many bytes of the volume to use at most. 0 means the whole volume.
  DFS_CAPACITY: "0"
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: gateway-settings
data:
  DFS_LOG_LEVEL: info
  DFS_LOG_FORMAT: json
  DFS_S3_LISTEN: 0.0.0.0:9000
  DFS_WEB_LISTEN: 0.0.0.0:9001
  DFS_METRICS_LISTEN: 0.0.0.0:9090
  DFS_METADATA: "\
    metadata-0.metadata.dfs.svc:8080,\
    metadata-1.metadata.dfs.svc:8080,\
    metadata-2.metadata.dfs.svc:8080"
  # How long requests may go on when a pod is stopped. It must be less than its terminationGracePeriodSeconds.
  DFS_DRAIN_SECONDS: "45"
