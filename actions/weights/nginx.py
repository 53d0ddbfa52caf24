"""nginx: an upstream with weighted servers, in a file that its http block includes, applied by a reload.

A successful reload command does not prove that the file was loaded. So the file has a second `server`, on loopback, which returns the
weights and a digest of the upstream. A side at 0 is left out, because nginx rejects an unknown host name even if it is `down`.
"""

from __future__ import annotations

import json
from hashlib import sha256
from typing import Annotated, ClassVar, Self

from pydantic import BaseModel, Field, TypeAdapter, ValidationError, model_validator

from actions.base import ActionError
from actions.command import exit_error, inherited_environment, run_command
from actions.proxies.common import AtomicFile
from actions.proxies.nginx import DEFAULT_RELOAD, ListenAddress, Settings, UpstreamName, query_listener
from actions.proxies.options import Command
from actions.weights.base import (
    HEADER,
    ProxyState,
    Reading,
    WeightedProxy,
    WeightOptions,
    Weights,
    read_managed_file,
    server_weights,
)
from actions.weights.nginx_log import FORMAT, AccessLog
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.polling import Polling

ServerAddress = Annotated[str, Field(pattern=r"^([A-Za-z0-9_.-]+|\[[0-9A-Fa-f:.]+\]):[0-9]{1,5}$|^unix:/[A-Za-z0-9_./-]+$")]
_REPORT = TypeAdapter(tuple[dict[str, int], str])


class NginxWeightOptions(WeightOptions):
    """Options for one upstream of nginx."""

    sides_key: ClassVar[str] = "servers"

    path: AbsolutePath
    """A dedicated file that nginx includes in its http block. The agent's user needs write access to its directory."""
    upstream: UpstreamName
    """The name of the upstream, as used in `proxy_pass`."""
    servers: dict[str, Annotated[tuple[ServerAddress, ...], Field(min_length=1, max_length=64)]]
    """The servers of each side, as HOST:PORT or unix:PATH."""
    listen: ListenAddress = "127.0.0.1:8479"
    """A free IP:PORT on this host, on which nginx reports the weights that it has loaded. Several splits can share it."""
    reload: Command = DEFAULT_RELOAD
    """The command that reloads nginx. The agent's user must be permitted to run it."""
    settings: Settings = Field(default={})
    """Additional directives for the upstream, such as `keepalive: 16`."""
    access_log: AbsolutePath | None = None
    """A log that nginx writes in the format quorate_UPSTREAM, in which a rollout counts the requests."""

    @property
    def measures(self) -> frozenset[str]:
        return frozenset() if self.access_log is None else frozenset({"errors", "latency"})

    @model_validator(mode="after")
    def _no_server_in_settings(self) -> Self:
        if "server" in self.settings:
            raise ValueError("expected no server in settings; list it in `servers`")
        return self


class NginxWeights(WeightedProxy[NginxWeightOptions]):
    """One upstream of this host's nginx."""

    kind: ClassVar[str] = "nginx"
    options_model: ClassVar[type[BaseModel]] = NginxWeightOptions
    description: ClassVar[str] = "the server weights of an nginx upstream, in an included file"

    def __init__(self, options: NginxWeightOptions) -> None:
        super().__init__(options)
        self._file = AtomicFile(options.path, options.timeout)
        self._host = f"q{sha256(options.upstream.encode()).hexdigest()[:12]}"  # short enough for any server_names_hash_bucket_size
        self._reloaded_for = ""
        self._log = AccessLog(options.access_log, options.upstream, options.servers, options.timeout) if options.access_log else None

    async def read(self) -> ProxyState:
        report = await self._read_report()
        if report is None:
            options = self._options
            raise ActionError(f"nothing is listening on {options.listen}: nginx is not running, or does not include {options.path}")
        try:
            return ProxyState(_REPORT.validate_json(report)[0])
        except ValidationError:
            return ProxyState()

    async def update(self, weights: Weights) -> None:
        options = self._options
        text, expected_report = self._render(weights)
        previous_text = await read_managed_file(self._file)
        if previous_text != text:
            await self._file.write(text)
        elif await self._read_report() == expected_report:
            return
        if (
            previous_text != text or self._reloaded_for != text
        ):  # each reload leaves workers behind, so one that has no effect is not repeated
            await self._reload(previous_text)
            self._reloaded_for = text
        async for _ in Polling(options.timeout):
            if await self._read_report() == expected_report:
                return
        raise ActionError(f"nginx has not loaded {options.path}. Check that its http block includes the file, and see its error log")

    async def counters(self, slow_s: float | None) -> Reading:
        if self._log is None:
            raise ActionError("nginx has no counters. Set `access_log` or `counts`")
        weights = (await self.read()).weights
        sides = await self._log.counters([side for side in self._options.servers if weights.get(side)], slow_s)
        return Reading(sides, ("responses without Content-Length that break off, which nginx logs as complete",))

    async def _reload(self, previous_text: str) -> None:
        """Reload nginx. If it rejects the file, restore the previous one, because it could not start with the new one.

        If nginx is merely stopped, the new file is kept for its start.
        """
        label = "the nginx reload command"
        result = await run_command(label, self._options.reload, inherited_environment(), self._options.timeout)
        if result.code == 0:
            return
        if "[emerg]" in result.last_line or await self._read_report() is not None:
            await self._file.write(previous_text)
        raise exit_error(label, result)

    def _render(self, weights: Weights) -> tuple[str, str]:
        """Return the text of the nginx configuration file, and the status response that nginx gives once it has loaded that file."""
        options = self._options
        lines = [f"server {name} weight={weight}" for name, weight in server_weights(weights, options.servers).items() if weight]
        lines += [f"{name} {value}".strip() for name, value in options.settings.items()]
        upstream = "".join((f"upstream {options.upstream} {{\n", *(f"    {line};\n" for line in lines), "}\n"))
        if options.access_log is not None:
            upstream += f"log_format quorate_{options.upstream} '{FORMAT}';\n"
        expected_report = json.dumps([{side: weights[side] for side in options.servers}, sha256(upstream.encode()).hexdigest()[:16]])
        directives = (f"listen {options.listen}", f"server_name {self._host}", "access_log off", f"return 200 '{expected_report}'")
        server = "".join(("server {\n", *(f"    {line};\n" for line in directives), "}\n"))
        return f"{HEADER}{upstream}{server}", expected_report

    async def _read_report(self) -> str | None:
        return await query_listener(self._options.listen, f"GET / HTTP/1.0\r\nHost: {self._host}\r\n\r\n", self._options.timeout)
