# Minimal Consul ACL policy for the token in coordination.consul.token_file.
#
#   consul acl policy create -name quorate -rules @policy.hcl
#   consul acl token create -description "quorate on pg1" -policy-name quorate
#
# Prefer one token per node, so that a leaked one can be revoked alone. If you change `prefix` in quorate.yaml, change it here too.

# Leases, votes, heartbeats, operator requests and history of all groups.
key_prefix "quorate/" {
  policy = "write"
}

# Each agent keeps one session per group, and destroys those left by its earlier runs. A session belongs to the Consul node that the agent
# contacted. To restrict this rule, name those nodes instead of "": session "pg1" { policy = "write" }.
session_prefix "" {
  policy = "write"
}

# Optional: lets `quorate status` warn about slow Consul elections (raft_multiplier).
agent_prefix "" {
  policy = "read"
}

# Optional: lets `quorate status` warn if Consul would not survive the loss of a host, or removes servers that are briefly down.
operator = "read"
