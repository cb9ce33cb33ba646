# Rendered from deploy/chart by scripts/manifests. Change your own copy as you need.
# Lets the drain of machines take down one node at a time.
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: ferry
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      app.kubernetes.io/name: ferry
