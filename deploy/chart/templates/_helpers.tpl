{{- /* `ferry setup --kubernetes` derives the names of both Services and of the Secret from this one. */}}
{{- define "ferry.name" -}}
{{ .Values.fullnameOverride | default .Release.Name }}
{{- end }}

{{- define "ferry.image" -}}
{{- $advice := "no image is published; build deploy/Dockerfile, and set image.repository and image.tag" -}}
image: {{ printf "%s:%s" (required $advice .Values.image.repository) (required $advice .Values.image.tag) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
{{- end }}

{{- /* Keeps Kubernetes from reading $(NAME) in a value as a variable. */}}
{{- define "ferry.literal" -}}
{{ ternary . (toJson .) (kindIs "string" .) | replace "$" "$$" | quote }}
{{- end }}

{{- /* The metadata of a pod. Takes the context and a name. */}}
{{- define "ferry.podMetadata" -}}
{{- $root := index . 0 -}}
labels:
  app.kubernetes.io/name: {{ index . 1 | quote }}
  app.kubernetes.io/part-of: {{ include "ferry.name" $root }}
{{- with $root.Values.podAnnotations }}
annotations: {{- toYaml . | nindent 2 }}
{{- end }}
{{- end }}

{{- /* What all pods share. With the next one, it meets the Pod Security level `restricted`. */}}
{{- define "ferry.pod" -}}
automountServiceAccountToken: false
enableServiceLinks: false
securityContext:
  runAsNonRoot: true
  runAsUser: 10001
  runAsGroup: 10001
  fsGroup: 10001
  fsGroupChangePolicy: OnRootMismatch
  seccompProfile: { type: RuntimeDefault }
{{- range $field, $value := pick .Values "imagePullSecrets" "nodeSelector" "tolerations" "priorityClassName" }}
{{- with $value }}
{{ $field }}: {{ toJson . }}
{{- end }}
{{- end }}
{{- end }}

{{- define "ferry.container" -}}
{{ include "ferry.image" . }}
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
# `kubectl describe pod` then shows why the container has stopped.
terminationMessagePolicy: FallbackToLogsOnError
{{- end }}

{{- /* The variables of a client whose files are in /etc/ferry. */}}
{{- define "ferry.client" -}}
- { name: FERRY_SERVER, value: "https://{{ include "ferry.name" . }}.{{ .Release.Namespace }}.svc:7101" }
- { name: FERRY_AUTHORITY, value: /etc/ferry/authority.pem }
- { name: FERRY_API_KEY_FILE, value: /etc/ferry/api.key }
{{- end }}

{{- /* The variables for S3. Continues a list `env`. */}}
{{- define "ferry.s3" -}}
{{- range $name, $value := .Values.backup.env }}
  - { name: {{ quote $name }}, value: {{ include "ferry.literal" $value }} }
{{- end }}
{{- if .Values.backup.authoritySecret }}
  - { name: SSL_CERT_FILE, value: /etc/s3/authority.pem }
{{- end }}
{{- with .Values.backup.envSecret }}
envFrom:
  - secretRef: { name: {{ quote . }} }
{{- end }}
{{- end }}

{{- define "ferry.claim" -}}
accessModes: [ReadWriteOnce]
{{- with .Values.storage.className }}
storageClassName: {{ quote . }}
{{- end }}
resources:
  requests: { storage: {{ .Values.storage.size }} }
{{- end }}
