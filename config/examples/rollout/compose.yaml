services:
  traefik:
    image: traefik:v3.6
    command:
      - --entrypoints.web.address=:80
      - --api.insecure=true                      # the API and the metrics are on port 8080, which is not published
      - --metrics.prometheus=true
      - --global.checknewversion=false
      - --providers.docker.exposedbydefault=false
      - --providers.file.directory=/weights
    ports: ["${PORT:-8000}:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro", "weights:/weights:ro"]
    depends_on: [quorate]
    restart: unless-stopped

  quorate:
    image: quorate:local
    volumes: ["./quorate.yaml:/etc/quorate/quorate.yaml:ro", "state:/var/lib/quorate", "weights:/var/lib/quorate-proxy"]
    restart: unless-stopped

  blue:
    image: ${blue_image:-traefik/whoami}
    labels:
      traefik.enable: "true"
      traefik.http.services.blue.loadbalancer.server.port: "80"
      traefik.http.routers.shop.rule: PathPrefix(`/`)
      traefik.http.routers.shop.entrypoints: web
      traefik.http.routers.shop.service: shop@file
    restart: unless-stopped

  green:
    image: ${green_image:-traefik/whoami}
    labels:                                      # both sides define the same router, so either can be stopped
      traefik.enable: "true"
      traefik.http.services.green.loadbalancer.server.port: "80"
      traefik.http.routers.shop.rule: PathPrefix(`/`)
      traefik.http.routers.shop.entrypoints: web
      traefik.http.routers.shop.service: shop@file
    restart: unless-stopped

volumes:
  state:
  weights:
