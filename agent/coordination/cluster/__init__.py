"""What the coordinators that run as a cluster of servers, Consul and etcd, have in common."""
