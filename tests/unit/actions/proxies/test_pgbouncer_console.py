from collections.abc import Mapping, Sequence
from typing import Any, cast

import pytest

from actions.base import ActionError
from actions.postgres.session import Connection
from actions.proxies.pgbouncer import PgBouncerEndpoint
from actions.proxies.pgbouncer_console import Console
from tests.servers.misbehaving import answering, hung, refused
from tests.unit.actions.proxies.test_pgbouncer import LEADER, options


class NewerConsole(Console):
    """The console of a PgBouncer that supports SHOW STATE. Debian 12's does not (see tests/integration/routing/test_pgbouncer.py)."""

    version = (1, 24, 1)

    async def execute(self, command: object) -> Sequence[Mapping[str, Any]]:
        assert command == "SHOW STATE"
        return [{"key": "active", "value": "yes"}, {"key": "paused", "value": self.name}, {"key": "suspended", "value": "no"}]


@pytest.mark.parametrize(("paused", "all_paused"), [("yes", True), ("no", False)])
async def test_newer_pgbouncer_reports_whether_it_is_paused(paused: str, all_paused: bool) -> None:
    assert await NewerConsole("", paused, cast("Connection", None), 1.0).is_all_paused() is all_paused


async def test_connection_failures_are_reported_clearly() -> None:
    async with hung() as port:
        with pytest.raises(ActionError, match=f"^PgBouncer at 127.0.0.1:{port} did not respond within 0.5 s$"):
            await PgBouncerEndpoint(options(consoles=[f"127.0.0.1:{port}"])).read_state(LEADER)
    async with answering(b"who is there?") as port:
        with pytest.raises(ActionError, match=r"cannot connect to .* as quorate") as caught:
            await PgBouncerEndpoint(options(consoles=[f"127.0.0.1:{port}"])).read_state(LEADER)
        assert "\n" not in str(caught.value)
    with refused() as port, pytest.raises(ActionError, match="Connection refused"):
        await PgBouncerEndpoint(options(consoles=[f"127.0.0.1:{port}"])).read_state(LEADER)
