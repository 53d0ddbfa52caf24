# yaml-language-server: $schema=../schema.json
# Example checks for containers. Each node queries its local Docker Engine; use `on` to select the nodes.
nodes:
  app1: {address: 192.0.2.51, api: 192.0.2.51:8480}   # must match the host name, or set QUORATE_NODE=app1
coordination:
  local: {path: /var/lib/quorate/_coordination/coordination.sqlite}
checks:
  shop:                                # the agent's user must be in the group docker
    type: docker
    level: readiness                   # also requires the container's HEALTHCHECK to pass
    container: shop
  shop-image:
    type: docker
    level: deep                        # also checks the image, and that the container has not restarted since the last run
    container: shop
    image: shop:2
    every: 1m
    requires: [shop]
