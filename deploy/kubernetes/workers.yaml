# An example: workers for the queue `mail`, which KEDA scales by Ferry's forecast.
# Not part of kustomization.yaml. docs/operate/autoscaling.md creates the Secret `mail-workers`.
apiVersion: apps/v1
kind: Deployment
metadata:
  name: mail-workers
  namespace: ferry
spec:
  # Has no `replicas`, so that `kubectl apply` keeps the number that KEDA has set.
  selector:
    matchLabels:
      app.kubernetes.io/name: mail-workers
  template:
    metadata:
      labels:
        app.kubernetes.io/name: mail-workers
    spec:
      # After SIGTERM, `ferry work` finishes its tasks. Keep this above --timeout.
      terminationGracePeriodSeconds: 330
      # Lets the pod reap the processes that a command leaves behind.
      shareProcessNamespace: true
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        seccompProfile: { type: RuntimeDefault }
      containers:
        - name: worker
          # Takes a second for each task. Replace the image and the words after `--`.
          image: registry.example.com/ferry:1
          imagePullPolicy: IfNotPresent
          command: [ferry, work, mail, --slots, "10", --timeout, 5m, --, sleep, "1"]
          env:
            - { name: FERRY_SERVER, value: "https://ferry.ferry.svc:7101" }
            - { name: FERRY_AUTHORITY, value: /etc/ferry/authority.pem }
            - { name: FERRY_API_KEY_FILE, value: /etc/ferry/worker.key }
          resources:
            requests: { cpu: 100m, memory: 64Mi }
          securityContext:
            readOnlyRootFilesystem: true
            allowPrivilegeEscalation: false
            capabilities: { drop: [ALL] }
          volumeMounts:
            - { name: keys, mountPath: /etc/ferry, readOnly: true }
            - { name: tmp, mountPath: /tmp }
      volumes:
        - name: keys
          secret:
            secretName: mail-workers
            items:
              - { key: authority.pem, path: authority.pem }
              - { key: worker.key, path: worker.key }
        - name: tmp
          emptyDir: {}
---
apiVersion: keda.sh/v1alpha1
kind: TriggerAuthentication
metadata:
  name: mail-workers
  namespace: ferry
spec:
  secretTargetRef:
    - { parameter: token, name: mail-workers, key: scaler.key }
    - { parameter: ca, name: mail-workers, key: authority.pem }
---
apiVersion: keda.sh/v1alpha1
kind: ScaledObject
metadata:
  name: mail-workers
  namespace: ferry
spec:
  scaleTargetRef:
    name: mail-workers
  minReplicaCount: 0
  maxReplicaCount: 20
  pollingInterval: 5
  # The trigger that asks for more pods wins.
  triggers:
    # Ferry counts each slot as a worker. Planning with 8 of a pod's 10 slots leaves headroom.
    - name: forecast
      type: metrics-api
      metricType: AverageValue
      metadata:
        url: https://ferry.ferry.svc:7101/v1/queues/mail/forecast?slo_ms=30000
        valueLocation: workers_needed
        targetValue: "8"
        authMode: bearer
      authenticationRef:
        name: mail-workers
    # Keeps enough pods for the running tasks, which the forecast does not count.
    - name: running
      type: metrics-api
      metricType: AverageValue
      metadata:
        url: https://ferry.ferry.svc:7101/v1/queues/mail
        valueLocation: counts.leased
        targetValue: "10"
        authMode: bearer
      authenticationRef:
        name: mail-workers
