# The three Consul servers of stack.yaml.
server               = true
bootstrap_expect     = 3
retry_join           = ["consul-host1", "consul-host2", "consul-host3"]
retry_interval       = "1s"
data_dir             = "/consul/data"
bind_addr            = "{{ GetAllInterfaces | include \"name\" \"eth0\" | include \"type\" \"IPv4\" | attr \"address\" }}"
client_addr          = "0.0.0.0"
disable_update_check = true
log_level            = "warn"
performance { raft_multiplier = 1 }
autopilot { cleanup_dead_servers = false }
server_rejoin_age_max = "87600h" # by default, a server that was down for more than a week refuses to start
