{{- define "netsplit.fullname" -}}
{{- if .Values.fullnameOverride -}}
{{- .Values.fullnameOverride | trunc 40 | trimSuffix "-" -}}
{{- else if regexMatch "^[0-9]" .Release.Name -}}
{{- /* A Service's name must begin with a letter. */ -}}
{{- printf "%s-%s" (include "netsplit.name" .) .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else if contains (include "netsplit.name" .) .Release.Name -}}
{{- .Release.Name | trunc 40 | trimSuffix "-" -}}
{{- else -}}
{{- printf "%s-%s" .Release.Name (include "netsplit.name" .) | trunc 40 | trimSuffix "-" -}}
{{- end -}}
{{- end -}}

{{- define "netsplit.name" -}}
{{- default .Chart.Name .Values.nameOverride | trunc 40 | trimSuffix "-" -}}
{{- end -}}

{{- define "netsplit.serviceAccount" -}}
{{- .Values.serviceAccount.name | default (.Values.serviceAccount.create | ternary (include "netsplit.fullname" .) "default") -}}
{{- end -}}

{{/* Names of cluster-wide objects contain the namespace, so that two releases do not share them. */}}
{{- define "netsplit.clusterName" -}}
{{- printf "%s:%s" .Release.Namespace (include "netsplit.fullname" .) -}}
{{- end -}}

{{/* These two labels cannot change, since a Deployment's selector cannot. */}}
{{- define "netsplit.selector" -}}
app.kubernetes.io/name: {{ include "netsplit.name" . | quote }}
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end -}}

{{- define "netsplit.labels" -}}
{{ include "netsplit.selector" . }}
app.kubernetes.io/version: {{ .Chart.AppVersion | quote }}
app.kubernetes.io/part-of: netsplit
app.kubernetes.io/managed-by: {{ .Release.Service | quote }}
helm.sh/chart: {{ printf "%s-%s" .Chart.Name .Chart.Version | quote }}
{{- end -}}

{{/* Names and namespaces are always quoted: a namespace can be called 4711 or `on`. */}}
{{- define "netsplit.subjects" -}}
- kind: ServiceAccount
  name: {{ include "netsplit.serviceAccount" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
{{- end -}}

{{- define "netsplit.image" -}}
{{- include "netsplit.reference" (list . (.Values.image.repository | default "netsplit") .Values.image.tag .Values.image.digest) -}}
{{- end -}}

{{- define "netsplit.nodeImage" -}}
{{- $image := .Values.nodeImage -}}
{{- $repository := $image.repository | default (printf "%s-node" (.Values.image.repository | default "netsplit")) -}}
{{- include "netsplit.reference" (list . $repository ($image.tag | default .Values.image.tag) $image.digest) -}}
{{- end -}}

{{/* List of context, repository, tag, digest. A tag of digits alone may have been parsed as a number. */}}
{{- define "netsplit.reference" -}}
{{- $root := index . 0 -}}{{- $tag := index . 2 | default $root.Chart.AppVersion -}}{{- $digest := index . 3 -}}
{{- with $root.Values.image.registry }}{{ . }}/{{ end -}}
{{- index . 1 -}}
{{- if $digest }}@{{ $digest }}{{ else }}:{{ kindIs "float64" $tag | ternary (int64 $tag) $tag }}{{ end -}}
{{- end -}}

{{/* Refuses to install a second operator for a namespace, because the two would undo each other's changes. A deleted
namespace leaves its ClusterRoles behind, so another release counts only if its Deployment still exists. */}}
{{- define "netsplit.alone" -}}
{{- range (lookup "apps/v1" "Deployment" .Release.Namespace "").items -}}
{{- $labels := .metadata.labels | default dict -}}
{{- $release := get $labels "app.kubernetes.io/instance" -}}
{{- if and (eq (get $labels "app.kubernetes.io/part-of") "netsplit") (ne $release $.Release.Name) -}}
{{- fail (printf "the release %s is already installed in the namespace %s: both would manage the same testnets. Keep only one of the two releases, or install this one into another namespace" $release $.Release.Namespace) -}}
{{- end -}}
{{- end -}}
{{- range (lookup "rbac.authorization.k8s.io/v1" "ClusterRole" "" "").items -}}
{{- $scope := get (.metadata.annotations | default dict) "netsplit.dev/scope" -}}
{{- if and $scope (or (eq $scope "cluster") (eq $.Values.scope "cluster")) -}}
{{- /* Named by netsplit.clusterName. */ -}}
{{- $name := splitList ":" .metadata.name -}}
{{- $namespace := index $name 0 -}}
{{- if and (ne $namespace $.Release.Namespace) (lookup "apps/v1" "Deployment" $namespace (index $name 1)) -}}
{{- $release := get (.metadata.labels | default dict) "app.kubernetes.io/instance" -}}
{{- fail (printf "the release %s in the namespace %s has `scope: %s`, and this one would have `scope: %s`: both would manage the same testnets. Uninstall one of the two releases, or use `scope: namespace` for both" $release $namespace $scope $.Values.scope) -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- end -}}

{{/* The operator's permissions on the objects of a testnet. Server-side apply needs create and patch. */}}
{{- define "netsplit.rules" -}}
- apiGroups: [netsplit.dev]
  resources: [testnets, experiments, chains]
  verbs: [get, list, watch]
- apiGroups: [netsplit.dev]
  resources: [testnets/status, experiments/status, chains/status]
  verbs: [patch]
# create, delete: faults made on the live page. delete: also after `ttlSecondsAfterFinished`.
- apiGroups: [netsplit.dev]
  resources: [experiments]
  verbs: [create, delete]
# Needed to set owner references where the cluster enforces their permissions.
- apiGroups: [netsplit.dev]
  resources: [testnets/finalizers]
  verbs: [update]
- apiGroups: [apps]
  resources: [statefulsets]
  verbs: [list, watch, create, patch, delete]
# list, watch: changes by others are reverted; only names and versions are read.
# delete: objects that an earlier testnet of the same name left.
- apiGroups: [""]
  resources: [services, configmaps]
  verbs: [list, watch, create, patch, delete]
# list: also reads the result of a Chain's `setup`, and the Secrets that a spec refers to.
# delete: secrets of removed groups.
- apiGroups: [""]
  resources: [secrets]
  verbs: [list, watch, create, patch, delete]
- apiGroups: [policy]
  resources: [poddisruptionbudgets]
  verbs: [list, watch, create, patch, delete]
# create: the pods of scripts, image pulls and `setup`, and a dry run, which shows whether the namespace admits the agent.
# delete: the pods of scripts, image pulls and `setup`, and pods that never ran and whose spec is outdated.
# patch: the image of a node's container, in an upgrade.
- apiGroups: [""]
  resources: [pods]
  verbs: [list, watch, create, patch, delete]
# The expectation `log`, the output of scripts, and the last lines of a node that crashed.
- apiGroups: [""]
  resources: [pods/log]
  verbs: [get]
# create: only a dry run, which shows whether a quota refuses the volumes.
# list: finds volumes with the names of the nodes' volumes that are not the testnet's.
- apiGroups: [""]
  resources: [persistentvolumeclaims]
  verbs: [get, list, create]
- apiGroups: [events.k8s.io]
  resources: [events]
  verbs: [create, patch]
{{- end -}}
