"""The engine for Redis and Valkey without Sentinel."""
