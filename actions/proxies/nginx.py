"""Route clients to the leader through nginx: an upstream whose only server is the leader, in a dedicated file that nginx includes.

This is for the nginx on the leader's own host, which clients reach through a VIP, as with Traefik's file. nginx loads the new file on a
reload. One mistake makes it reject the whole configuration and keep the old one; the file is then restored, because it would prevent nginx
from starting. Established connections stay where they are until the old leader is fenced.

The agent verifies that nginx has loaded the file. The file has a second `server`, which returns the author of the last update and a
digest of the upstream, on one of two alternating ports. This is proof for two reasons. First, a worker has one configuration for its whole
lifetime, and the response is a constant in it; a worker that responds on the new port therefore routes to the new leader. Second,
a departing worker closes all its ports in one step, so once the old port is closed, no old worker accepts clients. (Workers that started
with a host's initial file have no such port, and route clients nowhere.)

nginx does not start with a `proxy_pass` to an undefined upstream. The example below shows the file's contents before its host first becomes
the leader.
"""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from enum import StrEnum
from hashlib import sha256
from ipaddress import ip_address
from typing import Annotated, ClassVar, NamedTuple, Self

from pydantic import AfterValidator, BaseModel, Field, model_validator

from actions.base import ActionError, Guard
from actions.command import exit_error, inherited_environment, run_command
from actions.endpoint import EndpointState, Leader, LeaderEndpoint
from actions.proxies.common import (
    AtomicFile,
    MarkedFile,
    UpdateMark,
    check_epoch,
    port_of,
    request_deadline,
    split_socket,
)
from actions.proxies.options import Command, EndpointOptions, Port
from agent.toolkit.connections import connect_to
from agent.toolkit.hosts import with_port
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.polling import Polling
from agent.toolkit.text import clean
from agent.toolkit.threads import in_thread

RESPONSE_LIMIT_BYTES = 4096
POLL_S = 0.05
DEFAULT_RELOAD = ("/usr/sbin/nginx", "-s", "reload")
_HTTP_ONLY = frozenset({"ip_hash", "ntlm", "queue", "sticky"})


class Block(StrEnum):
    """The nginx block that includes the file."""

    STREAM = "stream"
    HTTP = "http"


def _validate_listen_address(text: str) -> str:
    host, _, port = text.rpartition(":")
    try:
        is_bracketed = ip_address(host.removeprefix("[").removesuffix("]")).version == 6
        is_valid = host.startswith("[") is is_bracketed and port.isascii() and port.isdigit() and 1 <= int(port) <= 65535
    except ValueError:
        is_valid = False
    if not is_valid:
        raise ValueError("expected an IP address of this host with a free port, such as 127.0.0.1:8099")
    return text


def _require_two_addresses(addresses: tuple[str, ...]) -> tuple[str, ...]:
    if len(set(addresses)) != 2 or len(addresses) != 2:
        raise ValueError("expected two different addresses, such as [127.0.0.1:8098, 127.0.0.1:8099]")
    return addresses


ListenAddress = Annotated[str, AfterValidator(_validate_listen_address)]
UpstreamName = Annotated[str, Field(pattern=r"^[A-Za-z0-9_.-]+$")]
Settings = Mapping[Annotated[str, Field(pattern=r"^[a-z_]+$")], Annotated[str, Field(pattern=r"^[A-Za-z0-9_. =:-]+$")]]


class NginxOptions(EndpointOptions):
    """Options for an nginx upstream, defined in a file on the leader's host."""

    upstream: UpstreamName
    """The name of the upstream, as used in `proxy_pass`."""
    path: AbsolutePath
    """A dedicated file that nginx includes; it must contain nothing else. The agent's user needs write access to its directory."""
    block: Block = Block.STREAM
    """The block that includes the file: stream or http."""
    listen: Annotated[tuple[ListenAddress, ...], AfterValidator(_require_two_addresses)]
    """Two free IP:PORT addresses on this host. nginx reports the loaded file on one of them, alternating with each change."""
    reload: Command = DEFAULT_RELOAD
    """The command that reloads nginx. The agent's user must be permitted to run it."""
    port: Port | None = None
    """The leader's port. Defaults to the port of the group's service."""
    settings: Settings = Field(default={})
    """Additional directives for the upstream, such as `keepalive: 16` with `block: http`."""

    @model_validator(mode="after")
    def _check_settings(self) -> Self:
        if "server" in self.settings:
            raise ValueError("expected no server in settings: the leader is the only one")
        for name in self.settings if self.block is Block.STREAM else ():
            if name.startswith("keepalive") or name in _HTTP_ONLY:
                raise ValueError(f"the setting {name} requires `block: http`; nginx does not accept it in a stream upstream")
        return self


class LoadedUpstream(NamedTuple):
    """The running nginx's report of the file that it has loaded."""

    text: str
    mark: UpdateMark | None


Reports = Mapping[str, LoadedUpstream]


class NginxEndpoint(LeaderEndpoint[NginxOptions]):
    """Updates one upstream of this host's nginx."""

    kind: ClassVar[str] = "nginx"
    options_model: ClassVar[type[BaseModel]] = NginxOptions
    description: ClassVar[str] = "an nginx upstream (stream or http), through an included file"
    example: ClassVar[str] = """\
- nginx:                        # an upstream of this host's nginx whose only server is the leader
    upstream: pg-main           # the name used in `proxy_pass`
    path: /etc/nginx/quorate/pg-main.conf   # nginx includes it and may not start without it, so create it with these lines:
                                # # quorate: {"group": "pg-main", "epoch": 0, "node": "nobody"}
                                # upstream pg-main { server 127.0.0.1:1 down; }
    block: stream               # the block that includes it: stream or http
    listen: ["127.0.0.1:8098", "127.0.0.1:8099"]   # two free ports, on which nginx reports the loaded file to confirm a reload
    reload: [/usr/sbin/nginx, -s, reload]   # or [/usr/bin/systemctl, reload, nginx]; the agent's user must be permitted to run it
    port: 5432
    settings: {}                # additional directives for the upstream, such as {keepalive: "16"} with block: http
    timeout: 2s
    site: dfw                   # only a leader in this site updates it; default: every leader
"""

    def __init__(self, options: NginxOptions) -> None:
        super().__init__(options)
        self._file = MarkedFile(options.path, "#", options.timeout)
        self._report_prefix = f"quorate {options.upstream}: "

    @property
    def name(self) -> str:
        return f"nginx {self._options.upstream}"

    async def read_state(self, leader: Leader) -> EndpointState:
        text, mark = await self._file.read()
        reports = await self._read_reports()
        marks = (mark, *(report.mark for report in reports.values()))
        epoch = max((marker.epoch for marker in marks if marker is not None), default=None)
        if not self._is_loaded(leader, reports):
            return EndpointState(is_current=False, epoch=epoch, sentence=self._describe(reports))
        is_current = text == self._file_text(leader, *reports)
        return EndpointState(is_current, epoch, self._describe(reports) if is_current else f"{self._options.path} was changed manually")

    async def update(self, leader: Leader, guard: Guard) -> None:
        previous_text, _ = await self._file.read()
        async for _ in Polling(self._options.timeout, POLL_S):
            if len(reports := await self._read_reports()) < 2:
                break
        for listen, report in reports.items():
            check_epoch(leader, report.mark, f"the upstream that nginx reports at {listen}")
        if self._is_loaded(leader, reports) and previous_text == self._file_text(leader, *reports):
            return
        free = [address for address in self._options.listen if address not in reports]
        if not free:
            raise ActionError(f"{self.name} still has workers from an earlier reload that accept clients")
        await self._file.update(leader, self._body(leader, free[0]), guard)
        guard.permit()
        await self._reload(previous_text, self._file_text(leader, free[0]), is_running=bool(reports))
        async for _ in Polling(self._options.timeout, POLL_S):
            reports = await self._read_reports()
            if free[0] in reports and self._is_loaded(leader, reports):
                return
        timeout_message = f"nginx did not load {self._options.path} within {self._options.timeout:g} s (see its error log)"
        raise ActionError(f"{timeout_message}; {self._describe(reports)}")

    async def verify_access(self, candidate: Leader) -> None:
        """Only a reload could prove that a reload is permitted, so its program merely has to exist."""
        port_of(candidate, self._options.port)
        await self._file.verify_access(candidate)
        program = self._options.reload[0]
        if await in_thread(shutil.which, program) is None:
            raise ActionError(f"the reload command {program} does not exist or is not executable")

    # ------------------------------------------------------------------ the file

    def _upstream(self, leader: Leader) -> str:
        options = self._options
        server = with_port(leader.address, port_of(leader, options.port))
        lines = (f"server {server}", *(f"{name} {value}" for name, value in options.settings.items()))
        return "\n".join((f"upstream {options.upstream} {{", *(f"    {line};" for line in lines), "}"))

    def _expected_report(self, leader: Leader) -> str:
        """Return the response that nginx gives once it has loaded this upstream."""
        return f"{self._report_prefix}{UpdateMark.of(leader).text} {sha256(self._upstream(leader).encode()).hexdigest()[:16]}"

    def _body(self, leader: Leader, listen: str) -> str:
        is_http = self._options.block is Block.HTTP
        return_directive = f"return {'200 ' if is_http else ''}'{self._expected_report(leader)}';"
        lines = (f"listen {listen};", *(("access_log off;",) if is_http else ()), return_directive)
        return "\n".join((self._upstream(leader), "server {", *(f"    {line}" for line in lines), "}", ""))

    def _file_text(self, leader: Leader, listen: str) -> str:
        return self._file.text(leader, self._body(leader, listen))

    # ------------------------------------------------------------------ the running nginx

    async def _reload(self, previous_text: str, text: str, *, is_running: bool) -> None:
        """Reload nginx. Raises ActionError if the command fails.

        If nginx rejected the configuration, the previous file is restored. If it is not running yet, the new file is kept for its start.
        """
        label = "the nginx reload command"
        result = await run_command(label, self._options.reload, inherited_environment(), self._options.timeout)
        if result.code == 0:
            return
        if not is_running and "[emerg]" not in result.last_line:
            raise exit_error(label, result)
        if (await self._file.read())[0] == text:
            await AtomicFile(self._options.path, self._options.timeout).write(previous_text)
        raise ActionError(f"{exit_error(label, result)}; nginx keeps its previous configuration, and {self._options.path} was restored")

    def _is_loaded(self, leader: Leader, reports: Reports) -> bool:
        """Return whether all workers that accept clients use this leader's upstream."""
        return [report.text for report in reports.values()] == [self._expected_report(leader)]

    def _describe(self, reports: Reports) -> str:
        """Describe where nginx routes clients."""
        options = self._options
        if not reports:
            missing = f"nginx is not running, or its {options.block} block does not include the file"
            return f"nothing is listening on {' or '.join(options.listen)}: {missing}"
        nodes = sorted({"an unknown server" if report.mark is None else report.mark.node for report in reports.values()})
        return f"{self.name} routes clients to {' and '.join(nodes)}"

    async def _read_reports(self) -> Reports:
        """Query each of nginx's listen addresses for the upstream that it has loaded, and return the responses by address.

        The result is empty if nginx has not loaded quorate's file. It can have two entries while old workers are exiting.
        """
        return {listen: report for listen in self._options.listen if (report := await self._read_report(listen)) is not None}

    async def _read_report(self, listen: str) -> LoadedUpstream | None:
        """Return the report at one address, or None if nothing listens there. Raises ActionError for another server or a timeout."""
        response = await query_listener(listen, "GET / HTTP/1.0\r\n\r\n" * (self._options.block is Block.HTTP), self._options.timeout)
        if response is None:
            return None
        if response and not response.startswith(self._report_prefix):
            raise ActionError(f"`listen` needs free ports, but another server responds on {listen}: {clean(response)}")
        return LoadedUpstream(response, UpdateMark.parse(response.removeprefix(self._report_prefix).rpartition(" ")[0]))


async def query_listener(listen: str, request: str, timeout_s: float) -> str | None:
    """Return the last line of the response. It is empty from a worker that is exiting, and None if nothing is listening."""
    response = bytearray()
    async with request_deadline(f"nginx at {listen}", timeout_s):
        try:
            reader, writer = await connect_to(*_connect_address(listen))
        except ConnectionRefusedError:
            return None
        try:
            writer.write(request.encode())
            while len(response) < RESPONSE_LIMIT_BYTES and (chunk := await reader.read(RESPONSE_LIMIT_BYTES)):
                response += chunk
        except ConnectionResetError:
            response.clear()
        finally:
            writer.transport.abort()
    return response.decode("utf-8", "replace").rstrip().rpartition("\n")[2]


def _connect_address(listen: str) -> tuple[str, int]:
    """Return the host and port for connecting to a listen address. A wildcard address, as in a container, becomes loopback."""
    host, port = split_socket(listen)
    wildcard_to_loopback = {"0.0.0.0": "127.0.0.1", "::": "::1"}  # noqa: S104 - this does not bind a socket
    return wildcard_to_loopback.get(host, host), port
