"""The explorer of interleavings, which runs hosts one step at a time. Start with `interleavings.py`."""
