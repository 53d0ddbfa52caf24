"""The check for a Kubernetes cluster and its node pools."""
