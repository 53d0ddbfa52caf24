"""The engine for PostgreSQL with streaming replication."""
