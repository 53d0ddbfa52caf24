"""Runs checks in child processes, so that no check can delay a lease renewal.

In the agent, a `handle` stands for a check, `pool` assigns checks to workers and isolates faulty ones, and `process` supervises one worker.
In the worker, `main` runs the checks, `confinement` limits the process, and `tracking` records which check is executing.
`protocol` and `activity` define what the two sides exchange.
"""
