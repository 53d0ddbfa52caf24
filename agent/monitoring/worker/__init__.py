"""Runs checks in child processes, so that no check can delay a lease renewal.

In the agent, a `handle` stands for a check, `pool` assigns checks to workers, and `process` starts one worker and talks to it.
That process is the `supervisor`. It forks the worker, in which `main` runs the checks, and kills it if it exceeds a limit.
`protocol` defines what the agent and the worker exchange.
"""
