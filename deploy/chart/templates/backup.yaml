{{- if and .Values.backup.url (not .Values.restore) }}
{{- $name := include "ferry.name" . }}
{{- $backup := printf "%s-backup" $name -}}
apiVersion: batch/v1
kind: CronJob
metadata:
  name: {{ $backup }}
  namespace: {{ quote .Release.Namespace }}
spec:
  schedule: {{ quote .Values.backup.schedule }}
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs, or whose pod cannot start, would prevent all later ones.
      activeDeadlineSeconds: {{ mul .Values.backup.alertAfterHours 3600 }}
      template:
        metadata:
          {{- include "ferry.podMetadata" (list . $backup) | nindent 10 }}
        spec:
          {{- include "ferry.pod" . | nindent 10 }}
          {{- with .Values.backup.serviceAccountName }}
          serviceAccountName: {{ quote . }}
          {{- end }}
          restartPolicy: Never
          containers:
            - name: backup
              {{- include "ferry.container" . | nindent 14 }}
              command:
                - ferry
                - backup
                - {{ include "ferry.literal" .Values.backup.url }}
                - --keep
                - {{ include "ferry.literal" .Values.backup.keep }}
                - --request-timeout=1m
              env:
                {{- include "ferry.client" . | nindent 16 }}
              {{- include "ferry.s3" . | indent 14 }}
              resources: {{- toYaml .Values.backup.resources | nindent 16 }}
              volumeMounts:
                - { name: keys, mountPath: /etc/ferry, readOnly: true }
                # Holds the backup while it is verified.
                - { name: tmp, mountPath: /tmp }
                {{- if .Values.backup.authoritySecret }}
                - { name: s3, mountPath: /etc/s3, readOnly: true }
                {{- end }}
          volumes:
            - name: keys
              projected:
                sources:
                  - secret:
                      name: {{ .Values.backup.secret | default $backup | quote }}
                      items: [{ key: api.key, path: api.key }]
                  - secret:
                      name: {{ $name }}-nodes
                      items: [{ key: authority.pem, path: authority.pem }]
            - name: tmp
              emptyDir: {}
            {{- with .Values.backup.authoritySecret }}
            - { name: s3, secret: { secretName: {{ quote . }} } }
            {{- end }}
{{- end }}
