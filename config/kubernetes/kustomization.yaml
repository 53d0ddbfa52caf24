# Apply this directory with `kubectl apply -k`. Remove the resources that you do not need, and set the image name for your registry.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources:
  - consul.yaml
  #- etcd.yaml                                  # instead of consul.yaml; also change `coordination` in the other files
  - postgres.yaml
  #- haproxy.yaml
  #- application.yaml
  - nodes.yaml
  - account.yaml
  - cluster.yaml
images:
  - {name: quorate, newName: quorate, newTag: local}
  - {name: etcd, newName: etcd}                 # for etcd.yaml: the image that etcd's release notes name
