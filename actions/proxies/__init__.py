"""Proxies and service catalogues that route clients to the leader."""
