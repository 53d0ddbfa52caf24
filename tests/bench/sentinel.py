"""The Redis Sentinel driver. Three hosts each run a Redis and a Sentinel with a quorum of 2, as the documentation describes.

Redis has the lab's settings and is not restarted (see tests/lab/engines/sentinel.py). As under quorate, the client connects to the members
directly, without querying the Sentinels.
"""

from tests.bench.contenders import SentinelSettings
from tests.bench.driver import START_TIMEOUT_S
from tests.bench.lab_driver import LabPeerDriver
from tests.bench.services import REDIS
from tests.bench.testbed import LEADER
from tests.lab.engines.redis import PORT
from tests.lab.engines.sentinel import configure_sentinel, is_sentinel_ready, start_redis, start_sentinel
from tests.lab.host import LabHost
from tests.polling import eventually


class Sentinel(LabPeerDriver):
    """Three hosts, each with Redis and Sentinel."""

    def __init__(self, settings: SentinelSettings) -> None:
        super().__init__(REDIS)
        self._settings = settings

    def start_service(self) -> None:
        """Start the master and its replicas. Once they replicate, start the Sentinels."""
        master = self.lab.hosts[LEADER]
        members = self.lab.members()
        for host in members:
            start_redis(host, *([] if host is master else ["--replicaof", master.address, str(PORT)]))
        eventually(lambda: self.lab.engine.has_all_standbys(master, members), START_TIMEOUT_S, "both replicas follow the master")
        for host in members:
            configure_sentinel(host, master.address, self._settings.down_after_ms)
            start_sentinel(host)
        eventually(
            lambda: all(is_sentinel_ready(host, len(members) - 1) for host in members),
            START_TIMEOUT_S,
            "each Sentinel knows the others and both replicas",
        )

    def kill_agent(self, host: LabHost) -> None:
        host.host.stop_unit("sentinel")
