"""Holds the replies of a Redis primary until its synchronous standby has every write before them. docs/protocol.md has the argument.

| module | job |
| --- | --- |
| control | the agent's side: starts the holder, and tells it what to do |
| messages | what the two tell each other |
| holder | a small process that outlives the agent, and releases the replies |
| ledger | decides which replies may be released; pure |
| connection | the holder's connections to the primary and the standbys |
| packet_filter, packet_queue | the kernel's side |
"""
