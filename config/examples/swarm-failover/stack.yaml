# Postgres with failover on a Swarm of three hosts, named host1 to host3. See docs/compose.md#failover-on-three-hosts.
version: "3.8"

x-deploy: &on-each-host
  mode: global                                  # a task never moves, so it always finds its local volume
  endpoint_mode: dnsrr
  placement: {constraints: [node.labels.database == true]}
  update_config: {parallelism: 1, delay: "${UPDATE_DELAY:-1m}", monitor: 20s, failure_action: pause}
  restart_policy: {delay: 1s}

services:
  member:
    image: ${MEMBER_IMAGE:?set it to the image that you have pushed}
    hostname: pg-{{.Node.Hostname}}             # its node's name, and its name on the network
    command: [member, pg-main, postgres, -c, max_connections=100]
    user: root                                  # only to prepare the container; the agent and Postgres run as postgres
    cap_add: [IPC_LOCK, SYS_NICE, SYS_PTRACE]
    environment:
      PGDATA: /var/lib/postgresql/data/main
      POSTGRES_DB: shop
      POSTGRES_PASSWORD_FILE: /run/secrets/admin.password
      QUORATE_SECRETS_FROM: /run/secrets        # Swarm's secrets are world-readable, which the agent refuses
      QUORATE_TOKEN_FILE: /etc/quorate/secrets/operator.token
      RES_OPTIONS: timeout:1 attempts:1         # a standby is not promoted while it looks up the name of a task that has stopped
    configs: [{source: quorate, target: /etc/quorate/quorate.yaml}]
    secrets: [admin.password, monitor.password, replication.password, rewind.password, peer.key, tokens.yaml, operator.token,
      coordinator-ca.pem, coordinator-client.pem]
    volumes:
      - data:/var/lib/postgresql                # up to Postgres 17, the image has its volume at the second path
      - data:/var/lib/postgresql/data
      - {type: tmpfs, target: /dev/shm, tmpfs: {size: 268435456}}
    networks: [group]
    healthcheck: {disable: true}                # Swarm would kill a primary that is only busy
    stop_grace_period: 1m
    deploy: *on-each-host

  consul:
    image: ${CONSUL_IMAGE:-hashicorp/consul:1.19}
    hostname: consul-{{.Node.Hostname}}
    entrypoint: [consul, agent, -config-file=/etc/consul.hcl, -config-file=/run/secrets/consul-gossip.hcl]
    user: consul
    configs: [{source: consul, target: /etc/consul.hcl}]
    secrets: [coordinator-ca.pem, coordinator-server.pem, consul-gossip.hcl]
    volumes: ["consul:/consul/data"]
    networks: [group]
    deploy: *on-each-host

  db:                                           # applications connect here
    image: ${HAPROXY_IMAGE:-haproxy:3.0}
    entrypoint: [haproxy, -W, -db, -f, /etc/haproxy.cfg]
    stop_signal: SIGTERM
    configs: [{source: haproxy, target: /etc/haproxy.cfg}]
    networks: [group, database]
    deploy: *on-each-host

networks:                                       # encrypted with IPsec, which the hosts' kernels and firewalls must allow
  group: {driver_opts: {encrypted: "true"}}
  database: {name: database, attachable: true, driver_opts: {encrypted: "true"}}

configs:                                        # Swarm cannot change a config, so each version needs its own name
  quorate: {file: quorate.yaml, name: "pg-quorate-${QUORATE_REVISION:-1}"}
  consul: {file: consul.hcl, name: "pg-consul-${CONSUL_REVISION:-1}"}
  haproxy: {file: haproxy.cfg, name: "pg-haproxy-${HAPROXY_REVISION:-1}"}

secrets:
  admin.password: {file: secrets/admin.password}
  monitor.password: {file: secrets/monitor.password}
  replication.password: {file: secrets/replication.password}
  rewind.password: {file: secrets/rewind.password}
  peer.key: {file: secrets/peer.key}
  tokens.yaml: {file: secrets/tokens.yaml}
  operator.token: {file: secrets/operator.token}
  coordinator-ca.pem: {file: secrets/coordinator-ca.pem}
  coordinator-client.pem: {file: secrets/coordinator-client.pem}
  coordinator-server.pem: {file: secrets/coordinator-server.pem}
  consul-gossip.hcl: {file: secrets/consul-gossip.hcl}

volumes: {data: {}, consul: {}}
