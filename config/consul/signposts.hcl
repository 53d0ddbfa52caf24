# Additional ACL policy for client routing through Consul (follows_leader: consul_service, traefik_consul, dns). Use it with policy.hcl.
# Substitute your own names, and remove the rules that you do not need.
#
#   consul acl policy create -name quorate-signposts -rules @signposts.hcl

# For consul_service: {name: pg-main}. The service, and the node on which quorate registers it.
service "pg-main" {
  policy = "write"
}
node "quorate-pg-main" {
  policy = "write"
}

# For dns: {provider: consul, name: primary}. The service, its prepared query, and the node on which quorate registers it.
service "primary" {
  policy = "write"
}
query "primary" {
  policy = "write"
}
node "quorate" {
  policy = "write"
}

# Lets quorate detect and report instances of the same service on other nodes, which clients would also be sent to.
node_prefix "" {
  policy = "read"
}

# For traefik_consul: {service: db}. The service's keys under Traefik's rootKey (http/ instead of tcp/ for HTTP), and the epoch marker.
key_prefix "traefik/tcp/services/db/" {
  policy = "write"
}
key_prefix "quorate-signposts/" {
  policy = "write"
}
