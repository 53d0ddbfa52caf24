"""The actions that change a Redis instance, through its processes, its files and its commands.

| action | desired state | module |
| --- | --- | --- |
| Start | running as a replica without an upstream; sealed before it is started | lifecycle |
| StartAnew | the same, without the data that it could not load | lifecycle |
| Stop | stopped, after its replicas have caught up if possible, and by force if necessary | lifecycle |
| Fence | no process is left; uses no commands and no programs | lifecycle |
| Seal | every restart yields a replica | lifecycle |
| StopReceiving | has no upstream, and its offset is final | replication |
| Follow | replicates from its upstream, or a full synchronisation is in progress | replication |
| Copy | the same, and the synchronised data is loaded | replication |
| Promote | primary, in memory only; the only action that makes it writable | replication |
"""
