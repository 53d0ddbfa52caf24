"""Operators' requests (switchover, pause and resume) and orders (failover, recover and reinit). Pure."""
