"""The jobs that back up and restore Redis."""
