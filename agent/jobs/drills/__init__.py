"""The switchover and kill drills, which measure a failover as a client and compare it with the group's objectives."""
