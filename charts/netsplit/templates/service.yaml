# Agents request their link table from every operator pod; the leader answers, maybe before it is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ printf "%s-tables" (include "netsplit.fullname" .) | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
  {{- if include "netsplit.scrapeAnnotations" . }}
  annotations: {prometheus.io/scrape: "true", prometheus.io/port: "8080"}
  {{- end }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "netsplit.selector" . | nindent 4 }}
  ports:
    - {name: tables, port: 26610, targetPort: tables}
