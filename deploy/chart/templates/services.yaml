{{- $name := include "ferry.name" . -}}
# For clients: https://{{ $name }}.{{ .Release.Namespace }}.svc:7101 leads to a node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  {{- with .Values.service.annotations }}
  annotations: {{- toYaml . | nindent 4 }}
  {{- end }}
spec:
  {{- if ne .Values.service.type "ClusterIP" }}
  type: {{ .Values.service.type }}
  {{- end }}
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - { name: https, port: 7101, targetPort: https }
---
# Gives each pod a name, such as {{ $name }}-0.{{ $name }}-nodes.{{ .Release.Namespace }}.svc.
apiVersion: v1
kind: Service
metadata:
  name: {{ $name }}-nodes
  namespace: {{ quote .Release.Namespace }}
spec:
  clusterIP: None
  # A node becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: {{ $name }}
  ports:
    - { name: https, port: 7101, targetPort: https }
    - { name: peer, port: 7201, targetPort: peer }
