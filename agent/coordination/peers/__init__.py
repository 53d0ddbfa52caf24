"""Direct requests between agents."""
