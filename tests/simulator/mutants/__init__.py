"""Variants of the agent that each lack one safety rule. `catalogue.py` lists them."""
