"""Validates what one section of the configuration refers to in another."""
