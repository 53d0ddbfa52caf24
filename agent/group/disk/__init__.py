"""The node's persistent state for its groups."""
