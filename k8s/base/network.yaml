# Forbids all connections except those below. This needs a network plugin that enforces policies.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: deny
spec:
  podSelector: {}
  policyTypes: [Ingress, Egress]
---
# DNS: names are looked up for each connection.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: resolve-names
spec:
  podSelector: { matchLabels: { app.kubernetes.io/name: distribute } }
  policyTypes: [Egress]
  egress:
    - to:
        - namespaceSelector: { matchLabels: { kubernetes.io/metadata.name: kube-system } }
          podSelector: { matchLabels: { k8s-app: kube-dns } }
      ports:
        - { protocol: UDP, port: 53 }
        - { protocol: TCP, port: 53 }
---
# Metadata servers talk to each other and to chunk servers. Chunk servers, gateways and clients call them. A client is a pod with the
# label dfs/client: "true" in a namespace with the same label.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: metadata-server
spec:
  podSelector: { matchLabels: { app.kubernetes.io/component: metadata-server } }
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector: { matchLabels: { app.kubernetes.io/component: metadata-server } }
        - podSelector: { matchLabels: { app.kubernetes.io/component: chunk-server } }
        - podSelector: { matchLabels: { app.kubernetes.io/component: gateway } }
        - namespaceSelector: { matchLabels: { dfs/client: "true" } }
          podSelector: { matchLabels: { dfs/client: "true" } }
      ports: [{ protocol: TCP, port: 8080 }]
    - from:
        - namespaceSelector: { matchLabels: { dfs/metrics: "true" } }
      ports: [{ protocol: TCP, port: 9090 }]
  egress:
    - to:
        - podSelector: { matchLabels: { app.kubernetes.io/component: metadata-server } }
      ports: [{ protocol: TCP, port: 8080 }]
    - to:
        - podSelector: { matchLabels: { app.kubernetes.io/component: chunk-server } }
      ports: [{ protocol: TCP, port: 3001 }]
---
# Single sign-on: metadata servers call the provider. docs/guides/sso.md shows how to add one outside of Kubernetes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: identity-provider
spec:
  podSelector: { matchLabels: { app.kubernetes.io/component: metadata-server } }
  policyTypes: [Egress]
  egress:
    - to:
        - namespaceSelector: { matchLabels: { dfs/identity-provider: "true" } }
          podSelector: { matchLabels: { dfs/identity-provider: "true" } }
---
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: chunk-server
spec:
  podSelector: { matchLabels: { app.kubernetes.io/component: chunk-server } }
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector: { matchLabels: { app.kubernetes.io/component: metadata-server } }
        - podSelector: { matchLabels: { app.kubernetes.io/component: chunk-server } }
        - podSelector: { matchLabels: { app.kubernetes.io/component: gateway } }
        - namespaceSelector: { matchLabels: { dfs/client: "true" } }
          podSelector: { matchLabels: { dfs/client: "true" } }
      ports: [{ protocol: TCP, port: 3001 }]
    - from:
        - namespaceSelector: { matchLabels: { dfs/metrics: "true" } }
      ports: [{ protocol: TCP, port: 9090 }]
  egress:
    - to:
        - podSelector: { matchLabels: { app.kubernetes.io/component: metadata-server } }
      ports: [{ protocol: TCP, port: 8080 }]
    - to:
        - podSelector: { matchLabels: { app.kubernetes.io/component: chunk-server } }
      ports: [{ protocol: TCP, port: 3001 }]
---
# Everybody may call a gateway. It asks each caller for a key.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: gateway
spec:
  podSelector: { matchLabels: { app.kubernetes.io/component: gateway } }
  policyTypes: [Ingress, Egress]
  ingress:
    - ports:
        - { protocol: TCP, port: 9000 }
        - { protocol: TCP, port: 9001 }
    - from:
        - namespaceSelector: { matchLabels: { dfs/metrics: "true" } }
      ports: [{ protocol: TCP, port: 9090 }]
  egress:
    - to:
        - podSelector: { matchLabels: { app.kubernetes.io/component: metadata-server } }
      ports: [{ protocol: TCP, port: 8080 }]
    - to:
        - podSelector: { matchLabels: { app.kubernetes.io/component: chunk-server } }
      ports: [{ protocol: TCP, port: 3001 }]
