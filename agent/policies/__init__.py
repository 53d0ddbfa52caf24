"""Pure rules outside failover: gates, remediations, traffic weights and rollouts."""
