"""The person on call for the Debian hosts. subscribe.sh gives every agent that has a group this channel, with default settings."""

import sys
from collections.abc import Iterator
from contextlib import contextmanager

from tests.lab.measurement import pager
from tests.lab.measurement.planned_work import disturbances
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.network import ROOT, Network

NUMBER = 51
ADDRESS = f"192.0.2.{NUMBER}"
URL = f"http://{ADDRESS}:{pager.PORT}/"
CHANNELS = f'notifications: {{pager: {{webhook: {{url: "{URL}"}}}}}}'
"""The same as a line of quorate.yaml, for a test in which another program owns that file."""


class Pager:
    """Everything that a test does is planned work, unless it is in an `outage` block."""

    def __init__(self, network: Network) -> None:
        self._file = network.directory / "pages"
        self._outages_ns: list[tuple[int, int]] = []
        command = [sys.executable, "-m", pager.__name__, ADDRESS, str(self._file)]
        network.add("pager", NUMBER).start_unit("pager", command, network.directory / "pager.log", {"PYTHONPATH": str(ROOT)})

    def notifications(self) -> list[pager.Notification]:
        return pager.read_notifications(self._file)

    @contextmanager
    def outage(self, reason: str) -> Iterator[None]:
        """Allow any message during the block, because it causes a failure or the manual says that it needs an outage."""
        assert reason
        began_ns = now_ns()
        yield
        self._outages_ns.append((began_ns, now_ns()))

    def assert_undisturbed(self) -> None:
        planned = (sent for sent in self.notifications() if not any(began <= sent.at_ns <= ended for began, ended in self._outages_ns))
        found = list(disturbances(planned))
        assert not found, "\n".join(found)
