"""Tests regularly, and harmlessly, each precondition of the next failover."""
