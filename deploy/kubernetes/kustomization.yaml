# Three nodes of Ferry. docs/operate/kubernetes.md explains how to start and maintain them.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
# Must match `ferry setup --namespace`, because the names of the nodes contain it.
namespace: ferry
images:
  # Set this to your build of deploy/Dockerfile.
  - name: ferry
    newName: registry.example.com/ferry
    newTag: "1"
replicas:
  - name: ferry
    count: 3
resources:
  - namespace.yaml
  - services.yaml
  - statefulset.yaml
  - disruption-budget.yaml
