{{- if include "netsplit.isOn" (list .Values.dashboards.enabled true) -}}
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ printf "%s-dashboards" (include "netsplit.fullname" .) | quote }}
  namespace: {{ .Values.dashboards.namespace | default .Release.Namespace | quote }}
  labels: {{- merge (include "netsplit.labels" . | fromYaml) (.Values.dashboards.labels | default dict) (dict "grafana_dashboard" "1") | toYaml | nindent 4 }}
  {{- with .Values.dashboards.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
data:
  # The sidecar writes the files of all charts into one folder, so the names must be netsplit's alone.
  {{- range $path, $_ := .Files.Glob "dashboards/*.json" }}
  netsplit-{{ base $path }}: {{ include "netsplit.dashboard" (list $ $path) | quote }}
  {{- end }}
{{- end }}
