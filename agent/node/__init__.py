"""What one node's components share, and how its connections and secret files follow from the configuration."""
