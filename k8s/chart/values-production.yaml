# Six chunk servers, and no machine has two servers of a kind that keeps data. It needs six machines, and a spare one to which
# a pod can move.
metadata:
  antiAffinity: required
  storage: { size: 100Gi }
  resources:
    requests: { cpu: "2", memory: 4Gi }
    limits: { memory: 8Gi }
chunk:
  replicas: 6
  antiAffinity: required
  storage: { size: 2Ti }
  resources:
    requests: { cpu: "2", memory: 2Gi }
    limits: { memory: 4Gi }
gateway:
  autoscaling: { maxReplicas: 20 }
  resources:
    requests: { cpu: "2", memory: 512Mi }
    limits: { memory: 1Gi }
backup:
  metadata:
    storage: { size: 200Gi }
