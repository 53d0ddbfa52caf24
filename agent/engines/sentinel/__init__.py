"""The engine for Redis with Sentinel. Sentinel performs the failover, and quorate updates client routing."""
