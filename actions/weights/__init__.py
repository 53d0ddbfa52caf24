"""Weighted routing between the two sides of a traffic split, with one module for each proxy."""
