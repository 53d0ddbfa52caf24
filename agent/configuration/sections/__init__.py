"""The models of the sections that model.py combines."""
