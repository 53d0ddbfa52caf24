"""Floating addresses: the part that tells a cloud, or your own commands, which host is to receive an address."""
