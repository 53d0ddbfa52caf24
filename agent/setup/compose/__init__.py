"""`quorate init --from compose.yaml`: a sidecar that monitors a Compose stack, and failover for its Postgres."""
