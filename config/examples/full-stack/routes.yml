# Traefik's routes, /etc/traefik/routes.yml. The health check takes a dead or hanging instance out within two seconds.
http:
  routers:
    shop: {rule: "PathPrefix(`/`)", entryPoints: [web], service: shop}
  services:
    shop:
      loadBalancer:
        servers: [{url: "http://192.0.2.11:8000"}, {url: "http://192.0.2.12:8000"}, {url: "http://192.0.2.13:8000"}]
        healthCheck: {path: /healthz, interval: 1s, timeout: 900ms}
