{{/* What makes Prometheus and Grafana take the chart's objects. */}}

{{/* Not empty if a switch is on. Takes its value (true, false, auto or none), and what auto means. */}}
{{- define "netsplit.isOn" -}}
{{- if ternary (first .) (last .) (kindIs "bool" (first .)) }}on{{ end -}}
{{- end -}}

{{- define "netsplit.podMonitor" -}}
{{- include "netsplit.isOn" (list .Values.podMonitor.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PodMonitor")) -}}
{{- end -}}

{{- define "netsplit.prometheusRule" -}}
{{- include "netsplit.isOn" (list .Values.prometheusRule.enabled (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/PrometheusRule")) -}}
{{- end -}}

{{/* Beside a PodMonitor they would have everything scraped twice. */}}
{{- define "netsplit.scrapeAnnotations" -}}
{{- include "netsplit.isOn" (list .Values.metrics.scrapeAnnotations (not (include "netsplit.podMonitor" .))) -}}
{{- end -}}

{{/* Not empty if labels match a selector. Takes the selector and the labels. */}}
{{- define "netsplit.matches" -}}
{{- $labels := last . -}}{{- $all := true -}}
{{- range $key, $value := (first .).matchLabels -}}
{{- $all = and $all (hasKey $labels $key) (eq (get $labels $key) $value) -}}
{{- end -}}
{{- range (first .).matchExpressions -}}
{{- $there := and (hasKey $labels .key) (or (not .values) (has (get $labels .key) .values)) -}}
{{- $all = and $all (eq $there (has .operator (list "In" "Exists"))) -}}
{{- end -}}
{{- if $all }}yes{{ end -}}
{{- end -}}

{{/* As JSON, the labels that a selector asks for. */}}
{{- define "netsplit.askedLabels" -}}
{{- $labels := deepCopy (.matchLabels | default dict) -}}
{{- range .matchExpressions -}}
{{- if and (has .operator (list "In" "Exists")) (not (hasKey $labels .key)) -}}
{{- $_ := set $labels .key (.values | default (list "true") | first) -}}
{{- end -}}
{{- end -}}
{{- toJson $labels -}}
{{- end -}}

{{/* Not empty if a Prometheus reads a kind in the release's namespace. Takes the context, the Prometheus, and `podMonitor`
or `rule`. Without a selector it reads none; without one for namespaces, only those of its own. */}}
{{- define "netsplit.reads" -}}
{{- $namespace := (index . 0).Release.Namespace -}}{{- $prometheus := index . 1 -}}{{- $kind := index . 2 -}}
{{- $namespaces := get $prometheus.spec (print $kind "NamespaceSelector") -}}
{{- if not (kindIs "map" (get $prometheus.spec (print $kind "Selector"))) -}}
{{- else if not (kindIs "map" $namespaces) -}}
{{- if eq $prometheus.metadata.namespace $namespace }}yes{{ end -}}
{{- else if not $namespaces -}}
yes
{{- else -}}
{{- /* With --create-namespace it does not exist yet. */ -}}
{{- $labels := ((lookup "v1" "Namespace" "" $namespace).metadata).labels | default (dict "kubernetes.io/metadata.name" $namespace) -}}
{{- include "netsplit.matches" (list $namespaces $labels) -}}
{{- end -}}
{{- end -}}

{{/* As JSON, the Prometheus that is to scrape, or {}. Of those that read this namespace's monitors: one that selects by
`release`, as kube-prometheus-stack's does; else one that asks for no label; else the first. A lookup that is forbidden ends
the installation, so by default only those look who make cluster-wide roles. */}}
{{- define "netsplit.prometheus" -}}
{{- $chosen := dict -}}{{- $best := 0 -}}
{{- $byDefault := and .Values.rbac.create (not .Values.podMonitor.labels) -}}
{{- if and (include "netsplit.isOn" (list .Values.podMonitor.findPrometheus $byDefault)) (.Capabilities.APIVersions.Has "monitoring.coreos.com/v1/Prometheus") -}}
{{- range (lookup "monitoring.coreos.com/v1" "Prometheus" "" "").items -}}
{{- if include "netsplit.reads" (list $ . "podMonitor") -}}
{{- $asked := include "netsplit.askedLabels" .spec.podMonitorSelector | fromJson -}}
{{- $rank := ternary 3 (ternary 2 1 (empty $asked)) (hasKey $asked "release") -}}
{{- if gt $rank $best }}{{ $chosen = . }}{{ $best = $rank }}{{ end -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toJson $chosen -}}
{{- end -}}

{{/* As YAML, the labels of monitors or of rules. Takes the context, and `podMonitor` or `rule`. `helm template`, and so
Argo CD, finds no Prometheus: the label of kube-prometheus-stack under its own name is the best guess then. */}}
{{- define "netsplit.monitoringLabels" -}}
{{- $root := first . -}}{{- $kind := last . -}}
{{- $given := eq $kind "rule" | ternary $root.Values.prometheusRule.labels dict | default $root.Values.podMonitor.labels | default dict -}}
{{- $asked := empty $given | ternary (dict "release" "kube-prometheus-stack") dict -}}
{{- with include "netsplit.prometheus" $root | fromJson -}}
{{- $asked = include "netsplit.askedLabels" (get .spec (print $kind "Selector") | default dict) | fromJson -}}
{{- end -}}
{{- mergeOverwrite (include "netsplit.labels" $root | fromYaml) $asked $given | toYaml -}}
{{- end -}}

{{/* For the notes: whether a Prometheus takes the monitors and the alerts. */}}
{{- define "netsplit.monitoringNotes" -}}
{{- with include "netsplit.prometheus" . | fromJson -}}
{{- $prometheus := . -}}{{- $name := printf "%s/%s" .metadata.namespace .metadata.name -}}
{{- $kinds := include "netsplit.prometheusRule" $ | empty | ternary (list "podMonitor") (list "podMonitor" "rule") -}}
{{- range $kind := $kinds -}}
{{- $what := eq $kind "rule" | ternary "the alerts" "the PodMonitors" -}}
{{- $labels := include "netsplit.monitoringLabels" (list $ $kind) | fromYaml -}}
{{- if and (include "netsplit.reads" (list $ $prometheus $kind)) (include "netsplit.matches" (list (get $prometheus.spec (print $kind "Selector")) $labels)) }}
The Prometheus {{ $name }} selects {{ $what }}.
{{- else }}
The Prometheus {{ $name }} DOES NOT select {{ $what }}: see its {{ $kind }}Selector and {{ $kind }}NamespaceSelector.
{{- end -}}
{{- end -}}
{{- else }}
The chart knows of no Prometheus that reads this namespace. The PodMonitors have the labels
{{ range $key, $value := omit (include "netsplit.monitoringLabels" (list . "podMonitor") | fromYaml) "helm.sh/chart" }}
{{- if not (hasPrefix "app.kubernetes.io/" $key) }}
  {{ $key }}: {{ $value }}
{{- end }}
{{- end }}

If the dashboards stay empty, set podMonitor.labels to the labels that your Prometheus selects. This command lists them:

  kubectl get prometheuses --all-namespaces -o custom-columns=NAME:.metadata.name,LABELS:.spec.podMonitorSelector
{{- end -}}
{{- end -}}

{{/* A dashboard as JSON, for the time between scrapes. Takes the context and the file. Where that time is not known, rates go
by the data source's: over less than two scrapes they would be empty. */}}
{{- define "netsplit.dashboard" -}}
{{- $root := first . -}}
{{- $dashboard := $root.Files.Get (last .) | fromJson -}}
{{- $interval := $root.Values.dashboards.scrapeInterval | default (include "netsplit.podMonitor" $root | empty | ternary "" $root.Values.podMonitor.interval) -}}
{{- range $panel := $dashboard.panels -}}
{{- range prepend $panel.targets $panel -}}
{{- if $interval -}}
{{- $_ := set . "interval" $interval -}}
{{- else if contains "$__rate_interval" (toJson $panel.targets) -}}
{{- $_ := unset . "interval" -}}
{{- end -}}
{{- end -}}
{{- end -}}
{{- toRawJson $dashboard -}}
{{- end -}}
