# Rendered from deploy/chart by scripts/manifests. Change your own copy as you need.
# For clients: https://ferry.ferry.svc:7101 leads to a node that is ready.
apiVersion: v1
kind: Service
metadata:
  name: ferry
spec:
  selector:
    app.kubernetes.io/name: ferry
  ports:
    - { name: https, port: 7101, targetPort: https }
---
# Gives each pod a name, such as ferry-0.ferry-nodes.ferry.svc.
apiVersion: v1
kind: Service
metadata:
  name: ferry-nodes
spec:
  clusterIP: None
  # A node becomes ready only after the others have reached it.
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: ferry
  ports:
    - { name: https, port: 7101, targetPort: https }
    - { name: peer, port: 7201, targetPort: peer }
