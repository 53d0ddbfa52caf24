"""Runs the configured checks on schedule and derives their statuses from the results."""
