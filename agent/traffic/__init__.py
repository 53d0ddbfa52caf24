"""Traffic splits: each node follows the wanted weights and applies them to its own proxy. Rollouts are jobs (`jobs/rollouts`)."""
