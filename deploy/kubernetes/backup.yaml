# Rendered from deploy/chart by scripts/manifests. Change your own copy as you need.
# Not part of kustomization.yaml. Enter your image and URL. docs/operate/kubernetes-backups.md creates the Secrets.
apiVersion: batch/v1
kind: CronJob
metadata:
  name: ferry-backup
  namespace: "ferry"
spec:
  schedule: "17 * * * *"
  timeZone: Etc/UTC
  concurrencyPolicy: Forbid
  successfulJobsHistoryLimit: 1
  jobTemplate:
    spec:
      backoffLimit: 3
      # A job that hangs, or whose pod cannot start, would prevent all later ones.
      activeDeadlineSeconds: 7200
      template:
        metadata:
          labels:
            app.kubernetes.io/name: "ferry-backup"
            app.kubernetes.io/part-of: ferry
        spec:
          automountServiceAccountToken: false
          enableServiceLinks: false
          securityContext:
            runAsNonRoot: true
            runAsUser: 10001
            runAsGroup: 10001
            fsGroup: 10001
            fsGroupChangePolicy: OnRootMismatch
            seccompProfile: { type: RuntimeDefault }
          restartPolicy: Never
          containers:
            - name: backup
              image: "registry.example.com/ferry:1"
              imagePullPolicy: IfNotPresent
              securityContext:
                allowPrivilegeEscalation: false
                readOnlyRootFilesystem: true
                capabilities: { drop: [ALL] }
              # `kubectl describe pod` then shows why the container has stopped.
              terminationMessagePolicy: FallbackToLogsOnError
              command:
                - ferry
                - backup
                - "s3://backups/production/"
                - --keep
                - "48"
                - --request-timeout=1m
              env:
                - { name: FERRY_SERVER, value: "https://ferry.ferry.svc:7101" }
                - { name: FERRY_AUTHORITY, value: /etc/ferry/authority.pem }
                - { name: FERRY_API_KEY_FILE, value: /etc/ferry/api.key }
              envFrom:
                - secretRef: { name: "ferry-s3" }
              resources:
                requests:
                  cpu: 100m
                  memory: 256Mi
              volumeMounts:
                - { name: keys, mountPath: /etc/ferry, readOnly: true }
                # Holds the backup while it is verified.
                - { name: tmp, mountPath: /tmp }
          volumes:
            - name: keys
              projected:
                sources:
                  - secret:
                      name: "ferry-backup"
                      items: [{ key: api.key, path: api.key }]
                  - secret:
                      name: ferry-nodes
                      items: [{ key: authority.pem, path: authority.pem }]
            - name: tmp
              emptyDir: {}
