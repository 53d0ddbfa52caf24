from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager

from actions.endpoint import Leader
from actions.proxies.pgbouncer import DatabaseTargets, PgBouncerEndpoint, _resolve_or_empty
from actions.proxies.pgbouncer_options import PgBouncerOptions
from tests.contract.proxy_harness import NODES, ProxyHarness
from tests.plugins.left_out import require_part
from tests.servers.pgbouncer import DATABASE, PgBouncerServer, port_behind
from tests.servers.postgres import PASSWORDS, PostgresServer, copy_new_cluster

LEADER = Leader("pg-main", 7, "pg1", "192.0.2.11", 5432)


def options(**overrides: object) -> PgBouncerOptions:
    raw = {"consoles": ["127.0.0.1:1"], "databases": ["app", "log"], "include": "/etc/pgbouncer/leader.ini", "timeout": "500ms"}
    return PgBouncerOptions.model_validate({**raw, **overrides})


def test_include_file_points_each_database_to_the_leader() -> None:
    endpoint = PgBouncerEndpoint(options(settings={"app": "dbname=main pool_size=5"}, port=5433))
    assert endpoint._body(LEADER).splitlines() == [
        "[databases]",
        "app = host=192.0.2.11 port=5433 dbname=main pool_size=5",
        "log = host=192.0.2.11 port=5433",
    ]


def test_state_message_lists_every_problem() -> None:
    assert DatabaseTargets({}, (), ()).is_current
    assert DatabaseTargets({}, (), (), paused_manually=("app",)).is_current
    for targets in (
        DatabaseTargets({"app": "nowhere"}, (), ()),
        DatabaseTargets({}, ("app",), ()),
        DatabaseTargets({}, (), ("app",)),
    ):
        assert not targets.is_current
    everything = DatabaseTargets({"app": "192.0.2.12:5432"}, ("log",), ("app",))
    assert everything.sentence == "routes app to 192.0.2.12:5432, has log paused, still has clients of app on the old leader"


async def test_invalid_host_resolves_to_no_addresses() -> None:
    """A former leader whose name no longer resolves must not block the switch to the new one."""
    assert await _resolve_or_empty("127.0.0.1", 1.0) == {"127.0.0.1"}
    for host in ("/run/postgresql", "a socket", "old..example"):
        assert await _resolve_or_empty(host, 1.0) == frozenset()


# ------------------------------------------------------------------ harness for tests/contract


MAX_REFUSALS = 3
"""The most consecutive clients that PgBouncer may refuse while it logs in to the new leader. The most observed is 1."""


class PgBouncerHarness(ProxyHarness):
    """A PgBouncer with one configuration for each leader, in front of two Postgres servers."""

    endpoint_type = PgBouncerEndpoint
    has_cas = False
    including = False

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        binary = require_part("PgBouncer")
        self.pgbouncer = stack.enter_context(PgBouncerServer(binary, self.ports, including=self.including))
        self.pgbouncer.start()
        self.password_file = self.pgbouncer.directory / "password"
        self.password_file.write_text(PASSWORDS["quorate"])

    def backends(self) -> Mapping[str, int]:
        servers = {node: self.stack.enter_context(PostgresServer()) for node in NODES}
        for server in servers.values():
            copy_new_cluster(server)
            server.start()
        return {node: server.port for node, server in servers.items()}

    def options(self) -> Mapping[str, object]:
        include_options = {"include": str(self.pgbouncer.include), "settings": {DATABASE: "dbname=postgres"}}
        return {
            "consoles": [self.pgbouncer.address],
            "password_file": str(self.password_file),
            "databases": [DATABASE],
            **(include_options if self.including else {"prepared": self.pgbouncer.prepared}),
        }

    def reached_node(self) -> str | None:
        with self.pgbouncer.connect() as client:
            port = port_behind(client)
        return next((node for node, node_port in self.ports.items() if node_port == port), None)

    def is_serving(self) -> bool:
        """Return whether clients are served, allowing retries.

        PgBouncer drops an unfinished login to the former leader, and refuses clients until the next login has succeeded.
        """
        return any(self.reached_node() for _ in range(MAX_REFUSALS + 1))

    def tamper(self) -> None:
        """Simulate an agent that crashed between sending KILL and RESUME to PgBouncer."""
        self.pauses[self.pgbouncer.address] = frozenset({DATABASE})
        self.pgbouncer.console(f'KILL "{DATABASE}"')

    def restart(self) -> None:
        self.pgbouncer.kill()
        self.pgbouncer.start()

    @contextmanager
    def unresponsive(self) -> Iterator[None]:
        self.pgbouncer.freeze()
        try:
            yield
        finally:
            self.pgbouncer.thaw()


class PgBouncerIncludeHarness(PgBouncerHarness):
    """A PgBouncer whose databases are in an included file that the agent writes."""

    has_cas = True
    including = True
