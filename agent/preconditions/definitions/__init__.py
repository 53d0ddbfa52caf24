"""The preconditions, by subject. catalogue.py finds them."""
