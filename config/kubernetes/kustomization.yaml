# `kubectl apply -k` of this folder. Leave out what you do not want, and name the image as your registry has it.
apiVersion: kustomize.config.k8s.io/v1beta1
kind: Kustomization
resources: [consul.yaml, postgres.yaml, haproxy.yaml, account.yaml, nodes.yaml]
images: [{name: quorate, newName: quorate, newTag: local}]
