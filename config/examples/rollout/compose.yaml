services:
  traefik:
    image: traefik:v3.6
    command:
      - --entrypoints.web.address=:80
      - --api.insecure=true                      # the API and the metrics are on port 8080, which is not published
      - --metrics.prometheus=true
      - --global.checknewversion=false
      - --providers.file.directory=/dynamic
    ports: ["${PORT:-8000}:80"]
    volumes: ["weights:/dynamic", "./routes.yaml:/dynamic/routes.yaml:ro"]
    depends_on: [quorate]
    restart: unless-stopped

  quorate:
    image: quorate:local
    volumes: ["./quorate.yaml:/etc/quorate/quorate.yaml:ro", "state:/var/lib/quorate", "weights:/var/lib/quorate-proxy"]
    restart: unless-stopped

  blue:
    image: ${blue_image:-traefik/whoami}
    restart: unless-stopped

  green:
    image: ${green_image:-traefik/whoami}
    restart: unless-stopped

volumes:
  state:
  weights:
