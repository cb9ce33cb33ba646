apiVersion: v1
kind: Namespace
metadata:
  name: ferry
  labels:
    pod-security.kubernetes.io/enforce: restricted
