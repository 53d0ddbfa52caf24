"""Fault schedules that each test one safety rule. `catalogue.py` lists them."""
