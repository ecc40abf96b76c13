{{- if include "netsplit.prometheusRule" . -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "netsplit.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.monitoringLabels" (list . "rule") | nindent 4 }}
spec: {{- .Files.Get "alerts/rules.yaml" | nindent 2 }}
{{- end }}
