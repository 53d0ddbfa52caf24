# yaml-language-server: $schema=../../schema.json
# One agent that monitors the services of a Swarm. stack.yaml deploys it.
nodes:
  quorate: {listen: "0.0.0.0:8480"}
api:
  tokens_file: /etc/quorate/secrets/tokens.yaml
checks:
  web: {type: docker, swarm_service: shop_web}   # STACK_SERVICE, as `docker service ls` shows it
