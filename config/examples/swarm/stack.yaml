# quorate as the monitor of a Swarm. See docs/compose.md#monitor-a-swarm.
version: "3.8"
services:
  quorate:
    image: ${QUORATE_IMAGE:?set it to the image that you have pushed}
    user: root                            # only to copy the secrets and to join the socket's group
    environment:
      QUORATE_NODE: quorate
      QUORATE_SECRETS_FROM: /run/secrets  # Swarm's secrets are world-readable, which the agent refuses
      QUORATE_TOKEN_FILE: /etc/quorate/secrets/operator.token
    configs:
      - {source: config, target: /etc/quorate/quorate.yaml}
    secrets: [operator.token, tokens.yaml]
    volumes:
      - /var/run/docker.sock:/var/run/docker.sock
      - state:/var/lib/quorate
    ports:
      - {target: 8480, published: 8480, mode: host}
    deploy:
      endpoint_mode: dnsrr
      placement:
        constraints: [node.role == manager]   # only a manager knows the tasks
configs:
  config:
    file: quorate.yaml
    name: quorate-config-${QUORATE_REVISION:-1}   # Swarm cannot change a config, so each version needs its own name
secrets:
  operator.token: {file: operator.token}
  tokens.yaml: {file: tokens.yaml}
volumes:
  state: {}
