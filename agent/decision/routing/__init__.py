"""When VIPs, DNS records and proxies point to this node. Pure."""
