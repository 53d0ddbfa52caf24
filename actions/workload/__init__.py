"""A client that writes at a fixed rate and records what was acknowledged. The failover drills and the demo measure with it."""
