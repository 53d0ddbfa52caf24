import asyncio
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager

import pytest

from actions.base import ActionError
from actions.endpoint import Leader
from actions.proxies.haproxy import HAProxyEndpoint, HAProxyOptions, Server, parse_servers
from tests.contract.proxy_harness import NODES, ProxyHarness
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S
from tests.servers.haproxy import BACKEND, HAProxyServer
from tests.servers.misbehaving import answering, refused
from tests.servers.named_backend import name_behind

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11", 5432)
COLUMNS = "# be_name srv_name srv_op_state srv_admin_state srv_uweight srv_iweight"


def endpoint(socket: str, **overrides: object) -> HAProxyEndpoint:
    return HAProxyEndpoint(HAProxyOptions.model_validate({"sockets": [socket], "backend": "app", "timeout": "30s", **overrides}))


def commands(servers: Mapping[str, tuple[int, int]], **overrides: object) -> list[str]:
    """Return the HAProxy commands that make pg1 the leader. `servers` maps each name to its admin state and current weight."""
    current = [
        Server(name, is_up=True, admin_state=state, weight=weight, configured_weight=10) for name, (state, weight) in servers.items()
    ]
    return list(endpoint("/s", **overrides)._commands(current, "pg1"))


def test_columns_are_found_by_their_names() -> None:
    text = f"1\n{COLUMNS} more\napp pg1 2 0 5 10 x\napp pg2 0 5 1 1 x\n\n"
    assert parse_servers(text) == (Server("pg1", True, 0, 5, 10), Server("pg2", False, 5, 1, 1))  # noqa: FBT003
    for broken in ("", "Can't find backend.\n", f"2\n{COLUMNS}\n", "1\n# srv_name\npg1\n"):
        with pytest.raises((ValueError, KeyError)):
            parse_servers(broken)


def test_leader_is_enabled_before_the_others_are_disabled() -> None:
    assert commands({"pg1": (1, 0), "pg2": (0, 10)}) == [
        "set server app/pg1 weight 100%",
        "set server app/pg1 state ready",
        "set server app/pg2 state maint",
        "shutdown sessions server app/pg2",
    ]


@pytest.mark.parametrize("state", [1, 5, 2, 0x20, 0x41])
def test_server_in_any_maintenance_state_counts_as_disabled(state: int) -> None:
    assert commands({"pg1": (0, 10), "pg2": (state, 10)}) == []
    assert commands({"pg1": (0, 10), "pg2": (state, 10)}, others="drain") == []
    assert commands({"pg1": (state, 10)}) == ["set server app/pg1 state ready"]


def test_drained_server_counts_as_disabled_only_with_others_drain() -> None:
    assert commands({"pg1": (0, 10), "pg2": (8, 10)}, others="drain") == []
    assert commands({"pg1": (0, 10), "pg2": (8, 10)}, close_sessions=False) == ["set server app/pg2 state maint"]


def test_weight_option_overrides_the_configured_weight() -> None:
    assert commands({"pg1": (0, 10)}, weight=50) == ["set server app/pg1 weight 50"]
    assert commands({"pg1": (0, 50)}, weight=50) == []


def test_update_fails_if_the_backend_has_no_server_for_the_leader() -> None:
    with pytest.raises(ActionError, match="backend app has no server pg1"):
        commands({"pg2": (0, 10)})


async def test_invalid_reply_or_unreachable_socket_is_reported_clearly() -> None:
    async with answering(b"\xff\x00 who is there?\r\n") as port:
        with pytest.raises(ActionError, match=f"^HAProxy at 127.0.0.1:{port} did not return the state of backend app: . who is there"):
            await endpoint(f"127.0.0.1:{port}").read_state(LEADER)
    with refused() as port, pytest.raises(ActionError, match="is unreachable: Connection refused"):
        await endpoint(f"127.0.0.1:{port}").update(LEADER, GUARD)
    with pytest.raises(ActionError, match=r"HAProxy at /nowhere\.sock is unreachable: No such file or directory"):
        await asyncio.wait_for(endpoint("/nowhere.sock").read_state(LEADER), WAIT_LIMIT_S)


# ------------------------------------------------------------------ harness for tests/contract


class HAProxyHarness(ProxyHarness):
    """Two HAProxy instances, one controlled through its Unix socket and one over TCP."""

    endpoint_type = HAProxyEndpoint
    has_cas = False

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        binary = require_part("HAProxy")
        self.servers = [stack.enter_context(HAProxyServer(binary, self.ports)) for _ in range(2)]
        for server in self.servers:
            server.start()

    def options(self) -> Mapping[str, object]:
        return {"sockets": [self.servers[0].socket, self.servers[1].address], "backend": BACKEND}

    def reached_node(self) -> str | None:
        # Repeated, because HAProxy uses round robin.
        nodes = {name_behind("127.0.0.1", server.port) for server in self.servers for _ in NODES}
        return nodes.pop() if len(nodes) == 1 else None

    def is_serving(self) -> bool:
        """Return whether clients are served, allowing one retry because sessions with the former leader are closed."""
        return all(name_behind("127.0.0.1", server.port) or name_behind("127.0.0.1", server.port) for server in self.servers)

    def tamper(self) -> None:
        for node in NODES:
            self.servers[1].run_command(f"set server {BACKEND}/{node} state ready")

    def restart(self) -> None:
        self.servers[0].kill()
        self.servers[0].start()

    @contextmanager
    def unresponsive(self) -> Iterator[None]:
        for server in self.servers:
            server.freeze()
        try:
            yield
        finally:
            for server in self.servers:
                server.thaw()
