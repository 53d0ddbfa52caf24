# Traefik's static configuration on node1 and node2, /etc/traefik/traefik.yml.
global: {checkNewVersion: false, sendAnonymousUsage: false}
entryPoints:
  web: {address: ":80"}                   # all addresses, so that it serves the VIP as soon as that arrives
  traefik: {address: "127.0.0.1:8080"}    # /ping and the API, for the check traefik-ready
ping: {}
api: {insecure: true}
providers:
  file: {filename: /etc/traefik/routes.yml}
