"""Redis Sentinel on the bench: a Redis and a Sentinel on each of three hosts, quorum 2, as its documentation sets it up.

Redis has the lab's settings, and nobody starts one again (tests/lab/engines/sentinel.py). The clients ask the members, not the Sentinels,
as they do under quorate.
"""

from __future__ import annotations

from tests.bench.contenders import SentinelSettings
from tests.bench.driver import START_WITHIN_S
from tests.bench.lab_driver import LabPeer
from tests.bench.scene import LEADER
from tests.bench.services import REDIS
from tests.lab.engines.redis import PORT
from tests.lab.engines.sentinel import configure_sentinel, knows_all, start_redis, start_sentinel
from tests.lab.host import LabHost
from tests.polling import eventually


class Sentinel(LabPeer):
    """Three Redis, three Sentinels."""

    def __init__(self, settings: SentinelSettings) -> None:
        super().__init__(REDIS)
        self._settings = settings

    def start_service(self) -> None:
        """The master, its replicas; when they stream, the Sentinels."""
        master = self.lab.hosts[LEADER]
        members = self.lab.members()
        for host in members:
            start_redis(host, *([] if host is master else ["--replicaof", master.address, str(PORT)]))
        eventually(lambda: self.lab.engine.is_complete(master, members), START_WITHIN_S, "both replicas follow the master")
        for host in members:
            configure_sentinel(host, master.address, self._settings.down_after_ms)
            start_sentinel(host)
        eventually(
            lambda: all(knows_all(host, len(members) - 1) for host in members),
            START_WITHIN_S,
            "each Sentinel knows the others and both replicas",
        )

    def kill_agent(self, host: LabHost) -> None:
        host.host.hold("sentinel")
