"""The Redis Sentinel check."""
