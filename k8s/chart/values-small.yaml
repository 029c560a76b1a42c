# For trying it out, also on one machine: little memory and small volumes.
metadata:
  storage: { size: 2Gi }
  resources:
    requests: { cpu: 50m, memory: 256Mi }
    limits: { memory: 1Gi }
chunk:
  storage: { size: 5Gi }
  resources:
    requests: { cpu: 50m, memory: 128Mi }
    limits: { memory: 512Mi }
  # Segments of 1 GiB would be too large for a small volume.
  settings: { DFS_SEGMENT_BYTES: "268435456" }
gateway:
  autoscaling: { maxReplicas: 3 }
  resources:
    requests: { cpu: 50m, memory: 64Mi }
backup:
  metadata:
    storage: { size: 4Gi }
