"""Send one HTTP request, with a deadline, a bounded response and a message for every failure. No redirects or environment proxies.

Request headers may be secrets and never appear in messages.
"""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator, Mapping
from dataclasses import dataclass, field
from pathlib import Path

import aiohttp

from actions.base import ActionError, ActionTimeout
from agent.toolkit.clients.http_response import SUCCESS_STATUSES, HttpResponse
from agent.toolkit.clients.http_session import fetch, open_session
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.security.headers_file import read_headers_file
from agent.toolkit.security.tls import Tls, TlsError
from agent.toolkit.text import as_suffix, reason_of
from agent.toolkit.threads import in_thread


@dataclass(frozen=True, slots=True)
class Request:
    """An HTTP request. `headers_file` contains `Name: value` lines and is read on every use, so it can be changed."""

    method: str
    url: str
    body: str = field(default="", repr=False)
    headers_file: Path | None = None
    tls: Tls = field(default_factory=Tls)
    proxy: str | None = field(default=None, repr=False)


async def send(label: str, request: Request, timeout_s: float) -> str:
    """Send a request with the headers from its file, and return a message. Raises ActionError unless the status is 2xx."""
    response = await exchange(label, request, await read_headers(request.headers_file, timeout_s), timeout_s)
    if response.status not in SUCCESS_STATUSES:
        detail = as_suffix(response.text) if request.headers_file is None else ""  # a response may echo the secret headers
        raise ActionError(f"{label} returned HTTP {response.status}{detail}")
    return f"{label} returned HTTP {response.status}"


async def exchange(label: str, request: Request, headers: Mapping[str, str], timeout_s: float) -> HttpResponse:
    """Send a request and return the response, whatever its status. Raises ActionError or ActionTimeout; `label` names the server."""
    async with open_session() as session:
        return await exchange_in_session(session, label, request, headers, timeout_s)


async def exchange_in_session(
    session: aiohttp.ClientSession, label: str, request: Request, headers: Mapping[str, str], timeout_s: float
) -> HttpResponse:
    """Like `exchange`, but in an existing session, which reuses its connections."""
    async with _translate_errors(label, timeout_s):
        context = await in_thread(request.tls.context) if request.url.lower().startswith("https:") else None
        body = request.body.encode() or None
        return await fetch(session, request.method, request.url, data=body, headers=headers, ssl=context or True, proxy=request.proxy)


@contextlib.asynccontextmanager
async def _translate_errors(label: str, timeout_s: float) -> AsyncIterator[None]:
    """Enforce the deadline of one exchange, and convert its failures to ActionError with a message for the operator."""
    try:
        async with asyncio.timeout(timeout_s):
            yield
    except TimeoutError:
        raise ActionTimeout(f"{label} did not respond within {timeout_s:g} s") from None
    except TlsError as error:
        raise ActionError(f"cannot connect to {label}: {error}") from None
    except aiohttp.ClientConnectorCertificateError as error:
        reason = getattr(error.certificate_error, "verify_message", "it is not trusted")
        raise ActionError(f"the certificate of {label} failed verification{as_suffix(reason)}") from None
    except aiohttp.ClientHttpProxyError as error:
        raise ActionError(f"the proxy for {label} returned HTTP {error.status}") from None
    except aiohttp.ClientProxyConnectionError as error:
        raise ActionError(f"the proxy for {label} is unreachable: {reason_of(error.os_error)}") from None
    except aiohttp.ClientConnectorError as error:
        raise ActionError(f"{label} is unreachable: {reason_of(error.os_error)}") from None
    except (aiohttp.ClientError, ValueError) as error:  # ValueError means an invalid header in the headers file
        raise ActionError(f"the request to {label} failed ({type(error).__name__})") from None


async def read_headers(path: Path | None, timeout_s: float) -> Mapping[str, str]:
    """Like `load_headers`, without blocking the event loop."""
    async with _translate_errors(f"the disk of {path}", timeout_s):
        return {} if path is None else await in_thread(load_headers, path)


def load_headers(path: Path | None) -> Mapping[str, str]:
    """Return the headers in a file. Raises ActionError, whose message never includes the file's content."""
    try:
        return {} if path is None else read_headers_file(path)
    except ConfigurationError as error:
        raise ActionError(str(error)) from None
