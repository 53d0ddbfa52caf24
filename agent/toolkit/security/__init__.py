"""Secrets, their masking, and TLS."""
