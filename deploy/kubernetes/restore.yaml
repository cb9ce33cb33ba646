# Rendered from deploy/chart by scripts/manifests. Change your own copy as you need.
# Not part of kustomization.yaml. Enter the image that you have entered there.
# Gives `ferry restore` the volume and the configuration of ferry-0, while the nodes are stopped.
# docs/operate/kubernetes-backups.md has the steps.
apiVersion: v1
kind: Pod
metadata:
  name: restore
  labels:
    app.kubernetes.io/name: "ferry-restore"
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
  terminationGracePeriodSeconds: 1
  containers:
    - name: restore
      image: "registry.example.com/ferry:1"
      imagePullPolicy: IfNotPresent
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      # `kubectl describe pod` then shows why the container has stopped.
      terminationMessagePolicy: FallbackToLogsOnError
      command: [sleep, "86400"]
      # Lets the volume bind to a machine that has room for the node.
      resources:
        limits:
          memory: 2Gi
        requests:
          cpu: "1"
          memory: 2Gi
      volumeMounts:
        - { name: data, mountPath: /var/lib/ferry }
        - { name: nodes, mountPath: /etc/ferry, readOnly: true }
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-ferry-0 }
    - name: nodes
      secret: { secretName: ferry-nodes, defaultMode: 288 }
