"""Restores of a running group, and the restore drill."""
