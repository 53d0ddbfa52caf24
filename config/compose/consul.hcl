# The three Consul servers of compose.yaml, which also gives them config/consul/tls.hcl and a gossip key.
server               = true
bootstrap_expect     = 3
retry_join           = ["consul1", "consul2", "consul3"]
retry_interval       = "1s"
data_dir             = "/consul/data"
bind_addr            = "{{ GetAllInterfaces | include \"name\" \"eth0\" | include \"type\" \"IPv4\" | attr \"address\" }}"
disable_update_check = true
log_level            = "warn"
performance { raft_multiplier = 1 }
autopilot { cleanup_dead_servers = false }
server_rejoin_age_max = "87600h" # by default, a server that was down for more than a week refuses to start
