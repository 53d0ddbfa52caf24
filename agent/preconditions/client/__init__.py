"""Tries the application's connection through its route, and against each candidate."""
