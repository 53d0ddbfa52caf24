"""Turns YAML into a validated model, with a line number for every error."""
