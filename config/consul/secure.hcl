# ACLs and TLS for the Consul servers. Use it with the file from `quorate init --consul-config`; docs/security.md creates the certificates.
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
  # Servers authenticate each other with certificates. HTTPS clients use a token.
  internal_rpc {
    verify_incoming        = true
    verify_server_hostname = true
  }
}
# Plain HTTP remains on the loopback interface, for the Consul CLI.
addresses { https = "0.0.0.0" }
ports { https = 8501 }
