{{- if .Values.networkPolicy.enabled }}
{{- $name := include "ferry.name" . -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
spec:
  podSelector:
    matchLabels:
      app.kubernetes.io/name: {{ $name }}
  policyTypes: [Ingress]
  ingress:
    - ports: [{ port: 7201 }]
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/name: {{ $name }}
    - ports: [{ port: 7101 }]
      {{- with .Values.networkPolicy.clients }}
      from:
        - podSelector:
            matchLabels:
              app.kubernetes.io/part-of: {{ $name }}
        {{- toYaml . | nindent 8 }}
      {{- end }}
{{- end }}
