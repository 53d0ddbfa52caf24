# Access control and TLS for Consul's servers, beside the file of `quorate init --consul-config`. docs/install.md makes what it names.
acl {
  enabled                  = true
  default_policy           = "deny"
  enable_token_persistence = true
}
tls {
  defaults {
    ca_file         = "/etc/consul.d/consul-agent-ca.pem"
    cert_file       = "/etc/consul.d/dc1-server-consul-0.pem"
    key_file        = "/etc/consul.d/dc1-server-consul-0-key.pem"
    verify_outgoing = true
  }
  # Servers show one another their certificates. Clients of the HTTPS port show a token.
  internal_rpc {
    verify_incoming        = true
    verify_server_hostname = true
  }
}
# Plain HTTP stays on the loopback interface, for Consul's own command line.
addresses { https = "0.0.0.0" }
ports { https = 8501 }
