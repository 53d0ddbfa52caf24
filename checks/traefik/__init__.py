"""The Traefik check."""
