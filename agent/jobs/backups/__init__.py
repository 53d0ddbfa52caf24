"""Backups: the job that takes them, and the check that watches the repositories."""
