"""The local coordinator, in an SQLite file."""
