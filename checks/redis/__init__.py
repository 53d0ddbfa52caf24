"""The check for Redis and Valkey."""
