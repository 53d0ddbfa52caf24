"""Virtual IP addresses, managed through netlink, keepalived or custom commands."""
