"""Jobs: backups, restores, drills and restarts. Each is a fixed list of steps with one record in the coordinator."""
