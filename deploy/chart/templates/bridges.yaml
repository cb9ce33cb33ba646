{{- range $kind := list "push" "relay" }}
{{- range $name, $bridge := get $.Values $kind }}
{{- $timeout := $bridge.timeoutSeconds | default 300 | int }}
---
apiVersion: apps/v1
kind: Deployment
metadata:
  name: {{ quote $name }}
  namespace: {{ quote $.Release.Namespace }}
spec:
  replicas: {{ dig "replicas" 2 $bridge }}
  selector:
    matchLabels:
      app.kubernetes.io/name: {{ quote $name }}
  template:
    metadata:
      {{- include "ferry.podMetadata" (list $ $name) | nindent 6 }}
    spec:
      {{- include "ferry.pod" $ | nindent 6 }}
      {{- if eq $kind "push" }}
      # After SIGTERM, running requests may finish. Keep this above --timeout.
      terminationGracePeriodSeconds: {{ add $timeout 30 }}
      {{- else }}
      # After SIGTERM, the relay finishes the rows that it has sent.
      terminationGracePeriodSeconds: 60
      {{- end }}
      containers:
        - name: {{ $kind }}
          {{- include "ferry.container" $ | nindent 10 }}
          {{- if eq $kind "push" }}
          command: [ferry, push, {{ include "ferry.literal" $bridge.queue }}, --secret-file, /etc/ferry/push.key, --timeout, {{ $timeout }}s]
          {{- else }}
          command: [ferry, relay, --database-url-file, /etc/ferry/database.url]
          {{- end }}
          {{- with $bridge.args }}
          args:
            {{- range . }}
            - {{ include "ferry.literal" . }}
            {{- end }}
          {{- end }}
          env:
            {{- with $bridge.url }}
            - { name: FERRY_PUSH_URL, value: {{ include "ferry.literal" . }} }
            {{- end }}
            {{- include "ferry.client" $ | nindent 12 }}
          resources: {{- $bridge.resources | default (dict "requests" (dict "cpu" "100m" "memory" "128Mi")) | toYaml | nindent 12 }}
          volumeMounts:
            - { name: keys, mountPath: /etc/ferry, readOnly: true }
      volumes:
        - name: keys
          secret:
            secretName: {{ $bridge.secret | default $name | quote }}
{{- end }}
{{- end }}
