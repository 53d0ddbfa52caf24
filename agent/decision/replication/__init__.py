"""Which members have the acknowledged writes: the sync set, and data that was lost or has diverged. Pure."""
