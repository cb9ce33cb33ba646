# Gives `ferry restore` the volume and the configuration of ferry-0, while the nodes are stopped.
# kustomization.yaml does not include this file. docs/operate/kubernetes.md has the steps.
apiVersion: v1
kind: Pod
metadata:
  name: restore
spec:
  automountServiceAccountToken: false
  terminationGracePeriodSeconds: 1
  securityContext:
    runAsNonRoot: true
    runAsUser: 10001
    runAsGroup: 10001
    fsGroup: 10001
    seccompProfile: { type: RuntimeDefault }
  containers:
    - name: restore
      # Set this to the image in kustomization.yaml.
      image: registry.example.com/ferry:1
      command: [sleep, "86400"]
      securityContext:
        allowPrivilegeEscalation: false
        readOnlyRootFilesystem: true
        capabilities: { drop: [ALL] }
      volumeMounts:
        - { name: data, mountPath: /var/lib/ferry }
        - { name: nodes, mountPath: /etc/ferry, readOnly: true }
  volumes:
    - name: data
      persistentVolumeClaim: { claimName: data-ferry-0 }
    - name: nodes
      secret: { secretName: ferry-nodes, defaultMode: 288 }
