{{- if include "netsplit.isOn" (list (.Values.prometheusRule).enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule")) -}}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ include "netsplit.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- merge (include "netsplit.labels" . | fromYaml) ((.Values.prometheusRule).labels | default .Values.podMonitor.labels | default dict) | toYaml | nindent 4 }}
spec: {{- .Files.Get "alerts/rules.yaml" | nindent 2 }}
{{- end }}
