"""The actions that change a PostgreSQL instance, through its processes, its files and SQL. Each action documents its guarantees.

| action | desired state | module |
| --- | --- | --- |
| Start | running read-only; sealed before it is started | lifecycle |
| StartIsolated | the same, with its own WAL only | isolated_start |
| StartInSameRole | the primary of a paused group runs as the primary again | restart_in_place |
| Stop | stopped, cleanly if possible and by force if necessary | lifecycle |
| Fence | no process is left; uses no SQL and no programs | lifecycle |
| Seal | every restart is read-only | lifecycle |
| StopReceiving | has no upstream, and its position is final | replication |
| Follow | streams from its upstream | replication |
| Promote | primary and sealed, with its synchronous standbys in effect; the only action that makes a standby writable | promotion |
| SetSyncNames | commits provably wait for these standbys | promotion |
| Rewind, Copy | a diverged member streams again | rejoin |

Only quorate's role settings are touched (primary_conninfo, primary_slot_name, synchronous_standby_names, standby.signal), and those
of logical_slots.py. The status of a running server is read in `checks`, and that of a stopped server by `read_offline`.
"""
