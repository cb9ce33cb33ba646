{{- if .Values.restore }}
{{- $name := include "ferry.name" . -}}
# Gives `ferry restore` the volume and the configuration of {{ $name }}-0, while the nodes are stopped.
# docs/operate/kubernetes-backups.md has the steps.
apiVersion: v1
kind: Pod
metadata:
  name: restore
  namespace: {{ quote .Release.Namespace }}
  {{- include "ferry.podMetadata" (list . (printf "%s-restore" $name)) | nindent 2 }}
spec:
  {{- include "ferry.pod" . | nindent 2 }}
  {{- with .Values.backup.serviceAccountName }}
  serviceAccountName: {{ quote . }}
  {{- end }}
  terminationGracePeriodSeconds: 1
  containers:
    - name: restore
      {{- include "ferry.container" . | nindent 6 }}
      command: [sleep, "86400"]
      {{- if or .Values.backup.env .Values.backup.authoritySecret }}
      env:
      {{- end }}
      {{- include "ferry.s3" . | indent 6 }}
      # Lets the volume bind to a machine that has room for the node.
      resources: {{- toYaml .Values.resources | nindent 8 }}
      volumeMounts:
        - { name: data, mountPath: /var/lib/ferry }
        - { name: nodes, mountPath: /etc/ferry, readOnly: true }
        {{- if .Values.backup.authoritySecret }}
        - { name: s3, mountPath: /etc/s3, readOnly: true }
        {{- end }}
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-{{ $name }}-0 }
    - name: nodes
      secret: { secretName: {{ $name }}-nodes, defaultMode: 288 }
    {{- with .Values.backup.authoritySecret }}
    - { name: s3, secret: { secretName: {{ quote . }} } }
    {{- end }}
{{- end }}
