import asyncio
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest
import yaml
from pydantic import ValidationError

from actions.base import ActionError
from actions.endpoint import Leader, Superseded
from actions.proxies.nginx import NginxEndpoint, NginxOptions, _connect_address
from agent.demo.throwaway_postgres import free_port
from tests.contract.proxy_harness import NODES, ProxyHarness
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.misbehaving import answering
from tests.servers.named_backend import name_behind, named_backend
from tests.servers.nginx import EMPTY_UPSTREAM, UPSTREAM, NginxServer

LEADER = Leader("pg-main", 7, "pg1", "2001:db8::11", 5432)
OPTIONS = {"upstream": "pg-main", "path": "/etc/nginx/quorate/pg-main.conf", "listen": ("127.0.0.1:8098", "127.0.0.1:8099")}


def endpoint(**overrides: object) -> NginxEndpoint:
    return NginxEndpoint(NginxOptions.model_validate({**OPTIONS, **overrides}))


def endpoint_for(nginx: NginxServer, **overrides: object) -> NginxEndpoint:
    """Return an endpoint that controls this nginx."""
    server_options = {"path": str(nginx.file), "listen": nginx.status_addresses, "reload": (*nginx.command, "-s", "reload")}
    return endpoint(**{"upstream": UPSTREAM, "timeout": "20s", **server_options, **overrides})


@pytest.mark.parametrize(
    ("invalid", "message"),
    [
        ({"listen": ("8099", "127.0.0.1:8098")}, "an IP address of this host with a free port"),
        ({"listen": ("localhost:8099", "127.0.0.1:8098")}, "an IP address of this host with a free port"),
        ({"listen": ("127.0.0.1:0", "127.0.0.1:8098")}, "an IP address of this host with a free port"),
        ({"listen": ("::1:8099", "127.0.0.1:8098")}, "an IP address of this host with a free port"),
        ({"listen": ("127.0.0.1:8098",)}, "two different addresses"),
        ({"listen": ("127.0.0.1:8098", "127.0.0.1:8098")}, "two different addresses"),
        ({"path": "pg-main.conf"}, "an absolute path"),
        ({"reload": ("nginx", "-s", "reload")}, "absolute path"),
        ({"block": "events"}, "'stream' or 'http'"),
        ({"upstream": "pg main"}, "should match pattern"),
        ({"settings": {"server": "192.0.2.12"}}, "the leader is the only one"),
        ({"settings": {"keepalive_timeout": "9s"}}, "keepalive_timeout requires `block: http`"),
        ({"settings": {"keepalive": "16; } evil {"}}, "should match pattern"),
    ],
)
def test_invalid_option_is_rejected_with_an_explanation(invalid: dict[str, object], message: str) -> None:
    with pytest.raises(ValidationError, match=message):
        endpoint(**invalid)


def test_upstream_block_lists_only_the_leader() -> None:
    assert endpoint(port=6432, block="http", settings={"keepalive": "16"})._upstream(LEADER).splitlines() == [
        "upstream pg-main {",
        "    server [2001:db8::11]:6432;",
        "    keepalive 16;",
        "}",
    ]


def test_wildcard_listen_address_is_queried_over_loopback() -> None:
    assert _connect_address("0.0.0.0:8099") == ("127.0.0.1", 8099)
    assert _connect_address("[::]:8099") == ("::1", 8099)
    assert _connect_address("192.0.2.11:8099") == ("192.0.2.11", 8099)


async def test_port_in_use_by_another_server_is_reported_before_writing(tmp_path: Path) -> None:
    file = tmp_path / "leader.conf"
    async with answering(b"HTTP/1.0 404 Not Found\r\n\r\nwho asks?") as port:
        nginx_endpoint = endpoint(path=str(file), block="http", listen=(f"127.0.0.1:{free_port()}", f"127.0.0.1:{port}"))
        with pytest.raises(ActionError, match=f"another server responds on 127.0.0.1:{port}: who asks"):
            await nginx_endpoint.update(LEADER, GUARD)
    assert not file.exists()


async def test_file_is_written_for_the_new_leader_even_if_nginx_is_not_running(tmp_path: Path) -> None:
    file = tmp_path / "leader.conf"
    nginx_endpoint = endpoint(
        path=str(file),
        listen=[f"127.0.0.1:{free_port()}" for _ in range(2)],
        reload=("/bin/sh", "-c", "echo nginx.pid is not there; exit 1"),
    )
    with pytest.raises(ActionError, match=r"reload command exited with code 1: nginx.pid is not there$"):
        await nginx_endpoint.update(LEADER, GUARD)
    assert "server [2001:db8::11]:5432;" in file.read_text()
    assert "nginx is not running, or its stream block does not include" in (await nginx_endpoint.read_state(LEADER)).sentence


# ------------------------------------------------------------------ with a real nginx


@pytest.fixture
def nginx() -> Iterator[NginxServer]:
    with NginxServer(require_part("nginx"), "stream") as server:
        server.start()
        yield server


@pytest.mark.extended
@pytest.mark.slow
async def test_nginx_loads_the_settings_of_the_example(nginx: NginxServer) -> None:
    example = yaml.safe_load(NginxEndpoint.example)[0]["nginx"]
    endpoint = endpoint_for(nginx, block=example["block"], settings=example["settings"])
    leader = Leader("pg-main", 1, "pg1", "127.0.0.1", 5432)
    await endpoint.update(leader, GUARD)
    assert (await endpoint.read_state(leader)).is_current


@pytest.mark.extended
@pytest.mark.slow
async def test_configuration_that_nginx_rejects_is_reported_and_rolled_back(nginx: NginxServer) -> None:
    first, second = (Leader("pg-main", epoch, f"pg{epoch}", "127.0.0.1", 5432) for epoch in (1, 2))
    broken = {"settings": {"no_such_directive": "1"}}
    with pytest.raises(ActionError, match=r"\[emerg\] .* unknown directive .*; nginx keeps its previous configuration"):
        await endpoint_for(nginx, **broken).update(first, GUARD)
    assert nginx.file.read_text() == EMPTY_UPSTREAM
    await endpoint_for(nginx).update(first, GUARD)
    previous = nginx.file.read_text()
    with pytest.raises(ActionError, match="unknown directive"):
        await endpoint_for(nginx, **broken).update(second, GUARD)
    assert nginx.file.read_text() == previous
    assert (await endpoint_for(nginx).read_state(first)).is_current
    assert not (await endpoint_for(nginx).read_state(second)).is_current


@pytest.mark.extended
@pytest.mark.slow
async def test_no_client_reaches_the_former_leader_after_an_update(nginx: NginxServer) -> None:
    """The old workers keep accepting clients for 0.1 s after the new ones start."""
    with named_backend("pg1") as first, named_backend("pg2") as second:
        await endpoint_for(nginx).update(Leader("pg-main", 1, "pg1", "127.0.0.1", first), GUARD)
        await eventually_async(
            lambda: name_behind("127.0.0.1", nginx.port) == "pg1", what="the workers with the empty upstream have exited"
        )
        for epoch in range(2, 12):
            node, port = ("pg1", first) if epoch % 2 else ("pg2", second)
            await endpoint_for(nginx).update(Leader("pg-main", epoch, node, "127.0.0.1", port), GUARD)
            assert [await asyncio.to_thread(name_behind, "127.0.0.1", nginx.port) for _ in range(20)] == [node] * 20


@pytest.mark.extended
@pytest.mark.slow
async def test_reload_without_effect_is_detected(nginx: NginxServer) -> None:
    first, second = (Leader("pg-main", epoch, f"pg{epoch}", "127.0.0.1", 5432) for epoch in (1, 2))
    without_reload = endpoint_for(nginx, reload=("/bin/true",), timeout="200ms")
    with pytest.raises(ActionError, match=r"did not load .* within 0.2 s .*; nothing is listening on .* does not include the file"):
        await without_reload.update(first, GUARD)
    await endpoint_for(nginx).update(first, GUARD)
    with pytest.raises(ActionError, match=r"did not load .* within 0.2 s .*; nginx app routes clients to pg1"):
        await without_reload.update(second, GUARD)
    state = await without_reload.read_state(second)
    assert (state.is_current, state.epoch, state.sentence) == (False, 2, "nginx app routes clients to pg1")
    await endpoint_for(nginx).update(second, GUARD)
    assert (await without_reload.read_state(second)).is_current


@pytest.mark.extended
@pytest.mark.slow
async def test_second_upstream_on_the_same_ports_is_reported_as_a_conflict(nginx: NginxServer, tmp_path: Path) -> None:
    await endpoint_for(nginx).update(LEADER, GUARD)
    with pytest.raises(ActionError, match=r"another server responds on .*: quorate app: "):
        await endpoint_for(nginx, upstream="other", path=str(tmp_path / "other.conf")).read_state(LEADER)


@pytest.mark.extended
@pytest.mark.slow
async def test_older_epoch_is_superseded_by_the_running_configuration_even_without_the_file(nginx: NginxServer) -> None:
    older, newer = (Leader("pg-main", epoch, f"pg{epoch}", "127.0.0.1", 5432) for epoch in (1, 2))
    await endpoint_for(nginx).update(newer, GUARD)
    nginx.file.write_text(EMPTY_UPSTREAM)
    with pytest.raises(Superseded, match="pg2 in epoch 2, which is newer than epoch 1"):
        await endpoint_for(nginx).update(older, GUARD)
    assert nginx.file.read_text() == EMPTY_UPSTREAM


# ------------------------------------------------------------------ harness for tests/contract


class NginxStreamHarness(ProxyHarness):
    """An nginx with the upstream in its stream block."""

    endpoint_type = NginxEndpoint
    block = "stream"

    def __init__(self, stack: ExitStack) -> None:
        super().__init__(stack)
        self.nginx = stack.enter_context(NginxServer(require_part("nginx"), self.block))
        self.nginx.start()

    def options(self) -> Mapping[str, object]:
        return {**endpoint_for(self.nginx)._options.model_dump(mode="json", exclude_none=True), "block": self.block}

    def reached_node(self) -> str | None:
        nodes = {name_behind("127.0.0.1", self.nginx.port) for _ in NODES}
        return nodes.pop() if len(nodes) == 1 else None

    def is_serving(self) -> bool:
        return name_behind("127.0.0.1", self.nginx.port) is not None

    def tamper(self) -> None:
        first, second = (str(port) for port in self.ports.values())
        text = self.nginx.file.read_text()
        self.nginx.file.write_text(text.replace(first, second) if first in text else text.replace(second, first))
        self.nginx.reload()

    def restart(self) -> None:
        self.nginx.kill()
        self.nginx.start()

    @contextmanager
    def unresponsive(self) -> Iterator[None]:
        self.nginx.freeze()
        try:
            yield
        finally:
            self.nginx.thaw()


class NginxHttpHarness(NginxStreamHarness):
    """An nginx with the upstream in its http block."""

    block = "http"
