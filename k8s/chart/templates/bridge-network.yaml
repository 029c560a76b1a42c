{{- if and .Values.bridge.enabled .Values.networkPolicy.enabled }}
# Only gateways may ask the bridge, and peers may connect from everywhere. It reaches the cluster and the Internet, but nothing
# else in private networks, because untrusted peers talk to it.
{{ include "dfs.policy" (list . "bridge") }}
spec:
  {{ include "dfs.pods" (list . "ipfs-bridge") }}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - {{ include "dfs.pods" (list . "gateway") }}
      ports: [{ protocol: TCP, port: 9002 }]
    - ports:
        - { protocol: TCP, port: 4001 }
        - { protocol: UDP, port: 4001 }
    {{- include "dfs.fromPrometheus" . | nindent 4 }}
  egress:
    {{- include "dfs.toServers" . | nindent 4 }}
    # Peers have any port.
    - to:
        - ipBlock:
            cidr: 0.0.0.0/0
            except: [10.0.0.0/8, 100.64.0.0/10, 169.254.0.0/16, 172.16.0.0/12, 192.168.0.0/16]
        - ipBlock:
            cidr: "::/0"
            except: ["fc00::/7", "fe80::/10"]
---
{{ include "dfs.policy" (list . "gateway-to-bridge") }}
spec:
  {{ include "dfs.pods" (list . "gateway") }}
  policyTypes: [Egress]
  egress:
    - to:
        - {{ include "dfs.pods" (list . "ipfs-bridge") }}
      ports: [{ protocol: TCP, port: 9002 }]
{{- range $program, $port := dict "metadata-server" 8080 "chunk-server" 3001 }}
---
{{ include "dfs.policy" (list $ (print "bridge-to-" $program)) }}
spec:
  {{ include "dfs.pods" (list $ $program) }}
  policyTypes: [Ingress]
  ingress:
    - from:
        - {{ include "dfs.pods" (list $ "ipfs-bridge") }}
      ports: [{ protocol: TCP, port: {{ $port }} }]
{{- end }}
{{- end }}
