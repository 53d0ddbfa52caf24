"""Probe whether another member runs the active instance of a plain service.

A service that runs only on the leader and has a port is probed there; an accepted connection is enough. Otherwise only the member's agent
can tell. If that agent is dead, nothing claims to be active, and its VIP expires by itself. If a name no longer resolves, its last known
address is probed: all nodes may share a name service, and its failure must not make their votes depose a healthy leader.
"""

from __future__ import annotations

import asyncio
import errno
from functools import partial

import aiohttp

from agent.configuration.engine_section import service_of
from agent.configuration.model import Configuration
from agent.coordination.peers.client import peer_tls_context
from agent.toolkit.clients.http_session import open_session
from checks.base import RunLog
from checks.http_client import resolve_as_step
from checks.network import LastKnownResolver, ProbeFailed, Progress
from checks.tcp import try_connect

LOCAL_ERRNOS = frozenset({errno.EMFILE, errno.ENFILE, errno.ENOBUFS, errno.EADDRNOTAVAIL, errno.EACCES, errno.EPERM})
"""Errors that are about this host, not the probed one. A missing route is not among them: it may have gone down with that host."""
HTTP_LEADER = 200
HTTP_NOT_LEADER = 503


class ServiceProbe:
    """Probes the members of one group."""

    def __init__(self, configuration: Configuration, group: str) -> None:
        section = configuration.groups[group]
        tls = configuration.api.tls
        self._ports = {name: service_of(section, name).probe_port for name in section.members}
        self._hosts = {name: configuration.nodes[name].address for name in section.members}
        scheme = "http" if tls is None else "https"
        self._urls = {name: f"{scheme}://{configuration.nodes[name].api}/groups/{group}/leader" for name in section.members}
        self._tls = None if tls is None else peer_tls_context(tls)
        self._group = group

    async def probe_writable(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Return whether the member's instance is active (None if that is unknown), and a message."""
        if node not in self._urls:
            return None, f"{node} is not a member of group {self._group} in this node's configuration"
        port = self._ports[node]
        return await (self._probe_agent(node, timeout_s) if port is None else self._probe_port(node, port, timeout_s))

    async def _probe_port(self, node: str, port: int, timeout_s: float) -> tuple[bool | None, str]:
        resolver = LastKnownResolver()
        progress = Progress(RunLog())
        try:
            async with asyncio.timeout(timeout_s):
                await try_connect(self._hosts[node], port, timeout_s, progress, resolver)
        except (ProbeFailed, OSError) as error:  # this includes timeouts
            return _classify_failure(f"{node} on port {port}", error, progress)
        return resolver.qualify(f"{node} accepts connections on port {port}")

    async def _probe_agent(self, node: str, timeout_s: float) -> tuple[bool | None, str]:
        """Ask the member's agent whether it is the leader. Each probe uses a new connection, because a broken old one proves nothing."""
        resolver = LastKnownResolver()
        progress = Progress(RunLog())
        try:
            async with (
                asyncio.timeout(timeout_s),
                open_session(self._tls, resolve=partial(resolve_as_step, progress, resolver)) as session,
                session.head(self._urls[node], allow_redirects=False) as response,
            ):
                status = response.status
        except (aiohttp.ClientSSLError, aiohttp.ServerFingerprintMismatch) as error:  # the agent is up; only TLS failed
            return None, f"the TLS connection to the agent of {node} failed ({type(error).__name__})"
        except (ProbeFailed, aiohttp.ClientError, OSError) as error:
            return _classify_failure(f"the agent of {node}", error, progress)
        if status == HTTP_LEADER:
            return resolver.qualify(f"the agent of {node} reports that it is the leader")
        if status == HTTP_NOT_LEADER:
            return False, f"the agent of {node} reports that it is not the leader"
        return None, f"the agent of {node} returned HTTP {status}"


def _classify_failure(target: str, error: Exception, progress: Progress) -> tuple[bool | None, str]:
    """Return the result of a probe that got no response: None if this host may be at fault, and otherwise False."""
    if progress.local_reason is not None:
        return None, f"cannot probe {target}: its name cannot be resolved"
    detail = (error.strerror if isinstance(error, OSError) else None) or type(error).__name__
    if isinstance(error, OSError) and error.errno in LOCAL_ERRNOS:
        return None, f"cannot probe {target} from this host: {detail}"
    return False, f"{target} is not responding: {detail}"
