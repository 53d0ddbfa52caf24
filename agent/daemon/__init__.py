"""The process `quorate agent`: it builds the other packages' components, connects them, and starts, reloads and stops them."""
