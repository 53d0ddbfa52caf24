"""The deterministic simulator. It runs the agent's real control loop, executors and rules in a seeded world. Start with `world.py`.

Everything outside the agent is simulated: hosts and their clocks, the network, Consul, Postgres, the watchdog, the kernel's fences and
disks. The agent itself is not: each agent process runs the production `GroupLoop`, on an event loop that the world drives.
"""
