{{- if .Values.rbac.create -}}
# The leader's Lease, and the certificate of the table server.
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ printf "%s-leader" (include "netsplit.fullname" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
rules:
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    verbs: [create]
  - apiGroups: [coordination.k8s.io]
    resources: [leases]
    resourceNames: [netsplit-operator]
    verbs: [get, update]
  - apiGroups: [""]
    resources: [secrets]
    verbs: [create]
  - apiGroups: [""]
    resources: [secrets]
    resourceNames: [netsplit-tables-tls]
    verbs: [get, update]
  # The Deployment owns both, so that they are deleted with it.
  - apiGroups: [apps]
    resources: [deployments]
    resourceNames: [{{ include "netsplit.fullname" . | quote }}]
    verbs: [get]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ printf "%s-leader" (include "netsplit.fullname" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ printf "%s-leader" (include "netsplit.fullname" .) | quote }}}
subjects: {{- include "netsplit.subjects" . | nindent 2 }}
---
{{- if eq .Values.scope "namespace" }}
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  name: {{ include "netsplit.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
rules: {{- include "netsplit.rules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  name: {{ include "netsplit.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ include "netsplit.fullname" . | quote }}}
{{- else }}
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: {{ include "netsplit.clusterName" . | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
rules: {{- include "netsplit.rules" . | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: {{ include "netsplit.clusterName" . | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: {{ include "netsplit.clusterName" . | quote }}}
{{- end }}
subjects: {{- include "netsplit.subjects" . | nindent 2 }}
---
# The operator verifies the tokens of agents by TokenReviews, which have no namespace.
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "{{ include "netsplit.clusterName" . }}:tokens"
  labels: {{- include "netsplit.labels" . | nindent 4 }}
  # By this annotation `netsplit.alone` finds releases in other namespaces.
  annotations: {netsplit.dev/scope: {{ .Values.scope }}}
rules:
  - apiGroups: [authentication.k8s.io]
    resources: [tokenreviews]
    verbs: [create]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata:
  name: "{{ include "netsplit.clusterName" . }}:tokens"
  labels: {{- include "netsplit.labels" . | nindent 4 }}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "{{ include "netsplit.clusterName" . }}:tokens"}
subjects: {{- include "netsplit.subjects" . | nindent 2 }}
{{- if .Values.rbac.aggregate }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "{{ include "netsplit.clusterName" . }}:edit"
  labels:
    {{- include "netsplit.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-edit: "true"
    rbac.authorization.k8s.io/aggregate-to-admin: "true"
rules:
  - apiGroups: [netsplit.dev]
    resources: [testnets, experiments, chains]
    verbs: [get, list, watch, create, update, patch, delete, deletecollection]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata:
  name: "{{ include "netsplit.clusterName" . }}:view"
  labels:
    {{- include "netsplit.labels" . | nindent 4 }}
    rbac.authorization.k8s.io/aggregate-to-view: "true"
rules:
  - apiGroups: [netsplit.dev]
    resources: [testnets, experiments, chains]
    verbs: [get, list, watch]
{{- end }}
{{- end }}
