# Only the holders of a certificate from this installation's CA are admitted. On a host, `quorate coordinator certificate consul` writes
# these files and the gossip key. The drop-in for systemd runs it before each start.
tls {
  defaults {
    ca_file         = "/etc/consul.d/coordinator-ca.pem"
    cert_file       = "/etc/consul.d/coordinator-server.pem"
    key_file        = "/etc/consul.d/coordinator-server.pem"
    verify_incoming = true
    verify_outgoing = true
  }
  internal_rpc { verify_server_hostname = true }
}
# DNS, which changes nothing, remains on the loopback interface.
addresses { https = "0.0.0.0" }
ports { http = -1, https = 8501, grpc_tls = -1 }
