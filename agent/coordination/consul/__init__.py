"""The Consul coordinator."""
