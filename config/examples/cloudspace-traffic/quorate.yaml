# yaml-language-server: $schema=../../schema.json
# An application runs in two Kubernetes clusters (cloudspaces), and app.example.test is a CNAME for the load balancer of a healthy one.
# Each cloudspace is represented by two agents, so that the loss of one agent moves no traffic. The agents and Consul run on hosts outside
# the clusters. See docs/cloudspaces.md.
coordination:
  consul:
    url: [http://192.0.2.11:8500, http://198.51.100.11:8500, http://203.0.113.11:8500]   # one cluster, with a server in each site
    token_file: /etc/quorate/consul.token   # ACL policy: config/consul/policy.hcl
nodes:
  east1: {address: 192.0.2.11, api: 192.0.2.11:8480, site: east}
  east2: {address: 192.0.2.12, api: 192.0.2.12:8480, site: east}
  west1: {address: 198.51.100.11, api: 198.51.100.11:8480, site: west}
  west2: {address: 198.51.100.12, api: 198.51.100.12:8480, site: west}
  witness: {address: 203.0.113.11, api: 203.0.113.11:8480, site: central}
api:
  tokens_file: /etc/quorate/tokens.yaml     # operator tokens; required because the agents listen on the network
  peer_key_file: /etc/quorate/peer.key      # `openssl rand -hex 32`, the same on every host; required for failsafe mode
defaults: {every: 2s, timeout: 1s, fall: 3, rise: 3}
checks:
  east-serves:                              # through the load balancer, as a client would
    type: http
    level: readiness
    url: https://lb-east.example.net/healthz
    on: [east1, east2]
  west-serves:
    type: http
    level: readiness
    url: https://lb-west.example.net/healthz
    on: [west1, west2]
groups:
  traffic:
    engine: service
    members:
      east1: {priority: 100, health: [east-serves]}   # the priorities choose the cloudspace when the group is first formed
      east2: {priority: 100, health: [east-serves]}
      west1: {priority: 90, health: [west-serves]}
      west2: {priority: 90, health: [west-serves]}
    witnesses: [witness]
    sites:
      failover_delay: 30s                   # the additional wait if both agents of the active cloudspace are lost
    service:
      runs: everywhere                      # quorate starts and stops nothing; only the name moves
      failover_after: 10s                   # rides out a short outage, and lets all agents notice one that affects both cloudspaces
      preempt: false                        # fail back with `quorate switchover --site east`
    follows_leader:
      - dns:
          provider: rfc2136                 # needs the extra dns; or route53, cloudflare, powerdns
          server: 203.0.113.53
          tsig_file: /etc/quorate/tsig.key
          zone: example.test
          name: app
          ttl: 60
          addresses: {east: [lb-east.example.net], west: [lb-west.example.net]}
