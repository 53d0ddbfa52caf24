# Three Postgres members, three Consul servers, HAProxy, Prometheus and Alertmanager. See docs/compose.md.
# Everything runs on one Docker host, so it survives the loss of any container, but not of the host.
name: quorate

x-consul: &consul
  image: ${CONSUL_IMAGE:-hashicorp/consul:1.19}
  entrypoint: [consul, agent, -config-file=/etc/consul.hcl, -config-file=/etc/tls.hcl, -config-file=/etc/consul.d/consul-gossip.hcl]
  user: consul
  group_add: ["999"]          # may read only Consul's own secrets
  depends_on:
    secrets: {condition: service_completed_successfully}
  restart: unless-stopped

x-image: &image               # Postgres with quorate added
  image: ${MEMBER_IMAGE:-quorate-postgres:local}
  pull_policy: never

# Each data volume is mounted twice, because the image has its own volume at the outer path from Postgres 18 on, and at the inner one before.
x-member: &member
  <<: *image
  command: [member, pg-main]
  user: root                  # only to prepare the container; the agent, the watchdog and Postgres run as postgres
  cap_drop: [ALL]
  cap_add: [CHOWN, DAC_OVERRIDE, FOWNER, IPC_LOCK, KILL, NET_ADMIN, SETGID, SETUID, SYS_NICE, SYS_PTRACE]
  environment:
    NET: ${NET:-192.0.2}
    PGDATA: /var/lib/postgresql/data/main
    POSTGRES_PASSWORD_FILE: /etc/quorate/secrets/admin.password
    QUORATE_TOKEN_FILE: /etc/quorate/secrets/operator.token
  depends_on:
    secrets: {condition: service_completed_successfully}
    consul1: {condition: service_started}
    consul2: {condition: service_started}
    consul3: {condition: service_started}
  shm_size: 256m
  stop_grace_period: 1m
  restart: unless-stopped

services:
  secrets:                    # generates passwords, keys, tokens and certificates once, then exits
    <<: *image
    build:
      context: .
      args:
        PYTHON_IMAGE: ${PYTHON_IMAGE:-python:3.15-slim-bookworm}
        BASE_IMAGE: ${POSTGRES_IMAGE:-postgres:17-bookworm}
    command: [secrets]
    network_mode: none
    volumes: ["secrets:/etc/quorate/secrets"]

  pg1:
    <<: *member
    hostname: pg1
    networks: {default: {ipv4_address: "${NET:-192.0.2}.11"}}
    volumes:
      - pg1:/var/lib/postgresql
      - pg1:/var/lib/postgresql/data
      - ./config/compose/quorate.yaml:/etc/quorate/quorate.yaml:ro
      - secrets:/etc/quorate/secrets:ro
  consul1:
    <<: *consul
    hostname: consul1
    networks: {default: {ipv4_address: "${NET:-192.0.2}.21"}}
    volumes:
      - consul1:/consul/data
      - ./config/compose/consul.hcl:/etc/consul.hcl:ro
      - ./config/consul/tls.hcl:/etc/tls.hcl:ro
      - secrets:/etc/consul.d:ro

  pg2:
    <<: *member
    hostname: pg2
    networks: {default: {ipv4_address: "${NET:-192.0.2}.12"}}
    volumes:
      - pg2:/var/lib/postgresql
      - pg2:/var/lib/postgresql/data
      - ./config/compose/quorate.yaml:/etc/quorate/quorate.yaml:ro
      - secrets:/etc/quorate/secrets:ro
  consul2:
    <<: *consul
    hostname: consul2
    networks: {default: {ipv4_address: "${NET:-192.0.2}.22"}}
    volumes:
      - consul2:/consul/data
      - ./config/compose/consul.hcl:/etc/consul.hcl:ro
      - ./config/consul/tls.hcl:/etc/tls.hcl:ro
      - secrets:/etc/consul.d:ro

  pg3:
    <<: *member
    hostname: pg3
    networks: {default: {ipv4_address: "${NET:-192.0.2}.13"}}
    volumes:
      - pg3:/var/lib/postgresql
      - pg3:/var/lib/postgresql/data
      - ./config/compose/quorate.yaml:/etc/quorate/quorate.yaml:ro
      - secrets:/etc/quorate/secrets:ro
  consul3:
    <<: *consul
    hostname: consul3
    networks: {default: {ipv4_address: "${NET:-192.0.2}.23"}}
    volumes:
      - consul3:/consul/data
      - ./config/compose/consul.hcl:/etc/consul.hcl:ro
      - ./config/consul/tls.hcl:/etc/tls.hcl:ro
      - secrets:/etc/consul.d:ro

  haproxy:
    image: ${HAPROXY_IMAGE:-haproxy:3.0}
    entrypoint: [haproxy, -W, -db, -f, /etc/haproxy.cfg]
    environment: {NET: "${NET:-192.0.2}"}
    volumes: ["./config/compose/haproxy.cfg:/etc/haproxy.cfg:ro"]
    ports: ["127.0.0.1:${WRITE_PORT:-15432}:5432", "127.0.0.1:${READ_PORT:-15433}:5433", "127.0.0.1:${PAGE_PORT:-8480}:8480"]
    restart: unless-stopped
  prometheus:
    image: ${PROMETHEUS_IMAGE:-prom/prometheus:v2.53.4}
    entrypoint: [prometheus, --config.file=/etc/prometheus/prometheus.yml, --storage.tsdb.path=/prometheus]
    volumes:
      - ./config/compose/prometheus.yml:/etc/prometheus/prometheus.yml:ro
      - ./alerts/quorate.rules.yml:/etc/prometheus/quorate.rules.yml:ro
    ports: ["127.0.0.1:${PROMETHEUS_PORT:-9090}:9090"]
    restart: unless-stopped
  alertmanager:
    image: ${ALERTMANAGER_IMAGE:-prom/alertmanager:v0.27.0}
    entrypoint: [alertmanager, --config.file=/etc/alertmanager/alertmanager.yml, --storage.path=/alertmanager, --cluster.listen-address=]
    volumes:
      - ./config/compose/alertmanager.yml:/etc/alertmanager/alertmanager.yml:ro
      - secrets:/etc/quorate/secrets:ro
    depends_on:
      secrets: {condition: service_completed_successfully}
    ports: ["127.0.0.1:${ALERTMANAGER_PORT:-9093}:9093"]
    restart: unless-stopped

networks:
  default:                    # fixed addresses, by which the kernel fence admits the other members
    ipam:
      config: [{subnet: "${NET:-192.0.2}.0/24", ip_range: "${NET:-192.0.2}.128/25", gateway: "${NET:-192.0.2}.1"}]

volumes: {secrets: {}, pg1: {}, pg2: {}, pg3: {}, consul1: {}, consul2: {}, consul3: {}}
