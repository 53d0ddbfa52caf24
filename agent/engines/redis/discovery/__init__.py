"""Answers the requests with which clients ask Redis Sentinel for the primary, so that they need no change."""
