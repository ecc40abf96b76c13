{{- include "netsplit.alone" . -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ include "netsplit.fullname" . | quote }}
  namespace: {{ .Release.Namespace | quote }}
  labels: {{- include "netsplit.labels" . | nindent 4 }}
spec:
  replicas: {{ .Values.replicas }}
  selector:
    matchLabels: {{- include "netsplit.selector" . | nindent 6 }}
  template:
    metadata:
      # podLabels cannot override the chart's own labels.
      labels: {{- merge (include "netsplit.labels" . | fromYaml) (.Values.podLabels | default dict) | toYaml | nindent 8 }}
      {{- with .Values.podAnnotations }}
      annotations: {{- toYaml . | nindent 8 }}
      {{- end }}
    spec:
      serviceAccountName: {{ include "netsplit.serviceAccount" . | quote }}
      {{- with .Values.image.pullSecrets }}
      imagePullSecrets:
        {{- range . }}
        - name: {{ . | quote }}
        {{- end }}
      {{- end }}
      {{- with .Values.priorityClassName }}
      priorityClassName: {{ . | quote }}
      {{- end }}
      securityContext: {{- toYaml .Values.podSecurityContext | nindent 8 }}
      terminationGracePeriodSeconds: 10
      containers:
        - name: operator
          image: {{ include "netsplit.image" . | quote }}
          imagePullPolicy: {{ .Values.image.pullPolicy }}
          args:
            - operator
            {{- if eq .Values.scope "namespace" }}
            - --namespace={{ .Release.Namespace }}
            {{- end }}
            - --node-image={{ include "netsplit.nodeImage" . }}
            - --agent-image={{ include "netsplit.image" . }}
            {{- range $resource, $quantity := .Values.agent.requests }}
            - --agent-request={{ $resource }}={{ $quantity }}
            {{- end }}
            - --image-pull-policy={{ .Values.image.pullPolicy }}
            {{- range .Values.image.pullSecrets }}
            - --image-pull-secret={{ . }}
            {{- end }}
            - --fault-lease={{ .Values.operator.faultLease }}
            - --listen-tables=0.0.0.0:26610
            - --listen-http=0.0.0.0:8080
            - --tables-service={{ include "netsplit.fullname" . }}-tables
            - --deployment={{ include "netsplit.fullname" . }}
            {{- if include "netsplit.scrapeAnnotations" . }}
            - --scrape-annotations
            {{- end }}
            {{- if .Values.metrics.allLinks }}
            - --all-link-metrics
            {{- end }}
            {{- range .Values.extraArgs }}
            - {{ . | quote }}
            {{- end }}
          env:
            - name: RUST_LOG
              value: {{ .Values.operator.log | quote }}
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: POD_NAMESPACE
              valueFrom: {fieldRef: {fieldPath: metadata.namespace}}
            - name: POD_IP
              valueFrom: {fieldRef: {fieldPath: status.podIP}}
            # With an arena for each thread, glibc would keep the memory of a large answer once for each of them.
            - name: MALLOC_ARENA_MAX
              value: "1"
            - name: POD_MEMORY_LIMIT
              valueFrom: {resourceFieldRef: {resource: limits.memory, divisor: "1"}}
            {{- with .Values.extraEnv }}
            {{- toYaml . | nindent 12 }}
            {{- end }}
          ports:
            - {name: tables, containerPort: 26610}
            - {name: http, containerPort: 8080}
          livenessProbe:
            httpGet: {path: /live, port: http}
            periodSeconds: 5
            failureThreshold: 6
          readinessProbe:
            httpGet: {path: /ready, port: http}
            periodSeconds: 1
          resources: {{- mergeOverwrite dict (.Values.operator.resources | default dict) (.Values.resources | default dict) | toYaml | nindent 12 }}
          securityContext: {{- toYaml .Values.securityContext | nindent 12 }}
          volumeMounts:
            - {name: tmp, mountPath: /tmp}
      volumes:
        - name: tmp
          emptyDir: {sizeLimit: 64Mi}
      topologySpreadConstraints:
        - maxSkew: 1
          topologyKey: kubernetes.io/hostname
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "netsplit.selector" . | nindent 14 }}
      {{- with .Values.nodeSelector }}
      nodeSelector: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.tolerations }}
      tolerations: {{- toYaml . | nindent 8 }}
      {{- end }}
      {{- with .Values.affinity }}
      affinity: {{- toYaml . | nindent 8 }}
      {{- end }}
