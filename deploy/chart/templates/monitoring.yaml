{{- $name := include "ferry.name" . }}
{{- $monitoring := .Values.monitoring }}
{{- if $monitoring.enabled }}
# Unlike service discovery, a list shows a pod that does not exist as down.
apiVersion: monitoring.coreos.com/v1alpha1
kind: ScrapeConfig
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml $monitoring.labels | nindent 4 }}
spec:
  scheme: HTTPS
  scrapeInterval: 15s
  tlsConfig:
    ca:
      secret: { name: {{ $name }}-nodes, key: authority.pem }
  authorization:
    credentials: { name: {{ $monitoring.secret | default (printf "%s-monitoring" $name) | quote }}, key: api.key }
  staticConfigs:
    - targets:
        {{- range until (int .Values.podsInSecret) }}
        - {{ $name }}-{{ . }}.{{ $name }}-nodes.{{ $.Release.Namespace }}.svc:7101
        {{- end }}
      # The rules and the dashboard need both labels.
      labels:
        job: ferry
        cluster: {{ $monitoring.cluster | default (printf "%s/%s" .Release.Namespace $name) | quote }}

{{- if $monitoring.rules }}
{{- $rules := .Files.Get "files/ferry-rules.yml" | fromYaml }}
{{- $hours := int .Values.backup.alertAfterHours }}
{{- range $rules.groups }}
{{- range .rules }}
{{- if eq (.alert | default "") "FerryBackupOld" }}
{{- $_ := set . "expr" (replace "> 2 * 3600" (printf "> %d * 3600" $hours) .expr) }}
{{- $_ := set .annotations "summary" (replace "2 hours" (printf "%d hours" $hours) .annotations.summary) }}
{{- else if and (eq (.alert | default "") "FerryNoBackup") $.Values.backup.url }}
{{- /* Backups that fail from the start are as bad as those that fail later. */}}
{{- $_ := set . "for" (printf "%dh" $hours) }}
{{- $_ := set .labels "severity" "warning" }}
{{- end }}
{{- end }}
{{- end }}
---
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- toYaml $monitoring.labels | nindent 4 }}
spec: {{- toYaml $rules | nindent 2 }}
{{- end }}

{{- if $monitoring.dashboard }}
---
apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ $name }}-dashboard
  namespace: {{ quote .Release.Namespace }}
  labels:
    grafana_dashboard: "1"
data:
  ferry-dashboard.json: {{ .Files.Get "files/ferry-dashboard.json" | quote }}
{{- end }}
{{- end }}
