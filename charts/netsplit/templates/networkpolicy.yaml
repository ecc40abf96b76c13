{{- if .Values.networkPolicy.enabled -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "netsplit.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "netsplit.selector" . | nindent 6 }}
  policyTypes: [Ingress, Egress]
  ingress:
    # Agents fetch their link tables.
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: netsplit-node}
          {{- if eq .Values.scope "cluster" }}
          namespaceSelector: {}
          {{- end }}
      ports: [{port: tables}]
    - ports: [{port: http}]
  # Not limited, since the API server's address is not known here.
  egress: [{}]
---
# The nodes of the testnets in this namespace.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ printf "%s-nodes" (include "netsplit.fullname" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: netsplit-node}
  policyTypes: [Ingress, Egress]
  ingress:
    # Links between nodes are cut by faults only.
    - from:
        - podSelector:
            matchLabels: {app.kubernetes.io/name: netsplit-node}
    # A new leader tells the agents its address.
    - from:
        - podSelector:
            matchLabels: {{- include "netsplit.selector" . | nindent 14 }}
      ports: [{port: 26605}]
    # The operator, the API server for `netsplit status`, and clients of the chain.
    - ports: [{port: api}, {port: http}{{ range until 8 }}, {port: named-{{ . }} }{{ end }}]
  egress: [{}]
---
# The pods of a Chain's `setup`, which have no network access, as on one machine. The operator fetches their results.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ printf "%s-setup" (include "netsplit.fullname" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: netsplit-setup}
  policyTypes: [Ingress, Egress]
  ingress:
    - from:
        - podSelector:
            matchLabels: {{- include "netsplit.selector" . | nindent 14 }}
      ports: [{port: 26605}]
---
# The scripts of checks and of `loadScript`, which have to reach DNS and the nodes.
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ printf "%s-scripts" (include "netsplit.fullname" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {app.kubernetes.io/name: netsplit-script}
  policyTypes: [Egress]
  egress: [{}]
{{- end }}
