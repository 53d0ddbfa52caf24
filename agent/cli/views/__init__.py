"""Renders documents for a terminal."""
