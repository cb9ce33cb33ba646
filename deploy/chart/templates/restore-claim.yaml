{{- if .Values.restore }}
# The StatefulSet takes this claim over.
apiVersion: v1
kind: PersistentVolumeClaim
metadata:
  name: data-{{ include "ferry.name" . }}-0
  namespace: {{ quote .Release.Namespace }}
  labels:
    app.kubernetes.io/name: {{ include "ferry.name" . }}
  annotations:
    helm.sh/resource-policy: keep
spec:
  {{- include "ferry.claim" . | nindent 2 }}
{{- end }}
