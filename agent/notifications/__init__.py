"""Notifications to operators."""
