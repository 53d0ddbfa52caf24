"""Receives alerts and runs the configured remediations once checks confirm them."""
