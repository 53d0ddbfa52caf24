"""Client routing: keeps VIPs, DNS records and proxies pointed at the leader."""
