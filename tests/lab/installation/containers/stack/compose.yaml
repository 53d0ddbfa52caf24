# A small team's stack, written without quorate in mind.
services:
  proxy:
    image: traefik:v3.6
    command:
      - --providers.docker
      - --providers.docker.exposedbydefault=false
      - --providers.file.directory=/tls
      - --entrypoints.web.address=:80
      - --entrypoints.secure.address=:443
    ports: ["127.0.0.1:8000:80"]
    volumes: ["/var/run/docker.sock:/var/run/docker.sock:ro", "./tls:/tls:ro"]
  backend:
    image: traefik/whoami
    networks: [default, data]
    depends_on:
      db: {condition: service_healthy}
      migrate: {condition: service_completed_successfully}
    healthcheck: {test: "curl -f http://localhost/health || exit 1", interval: 2s}
    labels:
      - traefik.enable=true
      - traefik.docker.network=shop_default
      - traefik.http.routers.shop.rule=Host(`shop.example.test`)
      - traefik.http.routers.shop.tls=true
      - traefik.http.services.shop.loadbalancer.server.port=80
  worker:
    image: traefik/whoami
    command: sh -c 'while sleep 3; do test ! -e /tmp/poison || exit 1; done'
    restart: unless-stopped
    networks: [data]
  migrate:
    image: traefik/whoami
    command: ["true"]
  db:
    image: postgres:15
    container_name: shop-database
    command: postgres -c max_connections=150 -c shop.region=east
    environment:
      POSTGRES_USER: shop
      POSTGRES_PASSWORD: ${DB_PASSWORD:-it's $$ecret}
    networks: [default, data]
    ports: ["127.0.0.1:5432:5432"]
    volumes: ["database:/var/lib/postgresql/data"]
    healthcheck: {test: [CMD, pg_isready, -h, localhost], interval: 2s}
  redis:
    image: redis:7
    command: redis-server --protected-mode no --requirepass hunter2
    networks: [data]
  sentinel:
    image: redis:7
    command:
      - sh
      - -c
      - |
        printf 'sentinel resolve-hostnames yes\nsentinel monitor cache redis 6379 1\nsentinel auth-pass cache hunter2\n' > /tmp/sentinel.conf
        exec redis-server /tmp/sentinel.conf --sentinel
    networks: [data]
    depends_on: [redis]
networks:
  data: {internal: true}
volumes:
  database:
