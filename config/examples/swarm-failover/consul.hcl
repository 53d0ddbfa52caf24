# The three Consul servers of stack.yaml.
server               = true
bootstrap_expect     = 3
retry_join           = ["consul-host1", "consul-host2", "consul-host3"]
retry_interval       = "1s"
data_dir             = "/consul/data"
bind_addr            = "{{ GetAllInterfaces | include \"name\" \"eth0\" | include \"type\" \"IPv4\" | attr \"address\" }}"
disable_update_check = true
log_level            = "warn"
performance { raft_multiplier = 1 }
autopilot { cleanup_dead_servers = false }
server_rejoin_age_max = "87600h" # by default, a server that was down for more than a week refuses to start
# Only the holders of a certificate from this stack's CA are admitted.
tls {
  defaults {
    ca_file         = "/run/secrets/coordinator-ca.pem"
    cert_file       = "/run/secrets/coordinator-server.pem"
    key_file        = "/run/secrets/coordinator-server.pem"
    verify_incoming = true
    verify_outgoing = true
  }
  internal_rpc { verify_server_hostname = true }
}
addresses { https = "0.0.0.0" }
ports { http = -1, https = 8501, grpc_tls = -1 }
