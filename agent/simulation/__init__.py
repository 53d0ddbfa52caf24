"""The deterministic simulator. It runs the agent's real control loop, executors and rules in a seeded world. Start with `world.py`.

Whatever an agent touches outside itself is made here: hosts and their clocks, the network, Consul, Postgres, the watchdog, the kernel's
leases, disks. What an agent is made of is not: a life here is a `GroupLoop` as in production, on an event loop that the world turns.
"""
