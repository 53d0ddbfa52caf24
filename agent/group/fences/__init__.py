"""Fencing, which keeps a service from accepting writes without a lease: watchdog, packet filter and remote fence."""
