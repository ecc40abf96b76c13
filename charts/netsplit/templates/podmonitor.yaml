{{- if include "netsplit.podMonitor" . }}
{{- $labels := include "netsplit.monitoringLabels" (list . "podMonitor") }}
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ include "netsplit.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- $labels | nindent 4 }}
spec:
  selector:
    matchLabels: {{- include "netsplit.selector" . | nindent 6 }}
  podMetricsEndpoints:
    - port: http
      interval: {{ .Values.podMonitor.interval }}
      # The series of a testnet name its namespace, which may not be the operator's.
      honorLabels: true
---
# The nodes of the testnets.
apiVersion: monitoring.coreos.com/v1
kind: PodMonitor
metadata:
  name: {{ printf "%s-nodes" (include "netsplit.fullname" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- $labels | nindent 4 }}
spec:
  {{- if eq .Values.scope "cluster" }}
  namespaceSelector: {any: true}
  {{- end }}
  selector:
    matchLabels: {app.kubernetes.io/name: netsplit-node}
  podTargetLabels: [netsplit.dev/testnet, netsplit.dev/group]
  podMetricsEndpoints:
    {{- range $port := list "http" "named-0" "named-1" "named-2" "named-3" "named-4" "named-5" "named-6" "named-7" }}
    - port: {{ $port }}
      interval: {{ $.Values.podMonitor.interval }}
      relabelings:
        {{- if ne $port "http" }}
        {{- /* A pod has these annotations for each of its Chain's named ports that serves metrics. */}}
        {{- $prefix := printf "__meta_kubernetes_pod_annotation_netsplit_dev_%s" (replace "-" "_" $port) }}
        - {action: keep, sourceLabels: [{{ $prefix }}_metrics_path], regex: ".+"}
        - {action: replace, sourceLabels: [{{ $prefix }}_metrics_path], targetLabel: __metrics_path__}
        - {action: replace, sourceLabels: [{{ $prefix }}_process], targetLabel: process}
        {{- end }}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_label_netsplit_dev_testnet], targetLabel: testnet}
        - {action: replace, sourceLabels: [__meta_kubernetes_pod_label_netsplit_dev_group], targetLabel: group}
        # A pod is called TESTNET-GROUP-N, its node GROUP-N.
        - {action: replace, sourceLabels: [group, __meta_kubernetes_pod_name], regex: "(.+);.+-([0-9]+)", replacement: "$1-$2", targetLabel: node}
    {{- end }}
{{- end }}
