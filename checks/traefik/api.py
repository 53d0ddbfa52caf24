"""Read Traefik's paginated API and describe the problems that it reports."""

from __future__ import annotations

from collections.abc import Iterator, Sequence

from pydantic import TypeAdapter

from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.text import clean
from checks.findings import Cause, Finding, degraded, unhealthy
from checks.http_client import HttpSession, parse_json
from checks.network import ProbeFailed, Reason, join_some
from checks.traefik.facts import Router, Service, State

MAX_PAGES = 50
"""Lists come in pages of 100 entries. A longer list than this is reported as too long to read."""


async def read_list[T](session: HttpSession, path: str, adapter: TypeAdapter[tuple[T, ...]]) -> tuple[T, ...]:
    """Return the entries of all pages of a list."""
    entries: list[T] = []
    page = 1
    for _ in range(MAX_PAGES):
        response = await session.get(f"{path}?per_page=100&page={page}")
        page_entries: tuple[T, ...] = parse(adapter, response, session.name)
        entries += page_entries
        next_page = response.headers.get("X-Next-Page", "1")
        if not next_page.isdigit() or int(next_page) <= page:
            return tuple(entries)
        page = int(next_page)
    raise ProbeFailed(Reason.LOCAL, f"{session.name} has more than {len(entries)} entries under {path}, which is too many to read")


def parse[T](adapter: TypeAdapter[T], response: HttpResponse, name: str) -> T:
    """Return the response as a typed value. Raises ProbeFailed for an error status or an invalid body."""
    if response.status in {401, 403}:
        raise login_failure(response, name)
    if response.status == 404:
        raise ProbeFailed(
            Reason.LOCAL,
            f"{name} does not serve its API at this URL, or is still starting. Enable it (`api: {{}}`) or use the URL of its entry point",
            Cause.ENDPOINT_NOT_FOUND,
        )
    if response.status != 200:
        raise ProbeFailed(Reason.FAILED, f"the API of {name} returned HTTP {response.status}")
    return parse_json(adapter, response, name)


def login_failure(response: HttpResponse, name: str) -> ProbeFailed:
    """Return the failure for HTTP 401 or 403."""
    detail = "wrong or missing password" if response.status == 401 else "forbidden"
    return ProbeFailed(Reason.LOGIN, f"{name} rejected the login: {detail}", None if response.status == 401 else Cause.PERMISSION_DENIED)


def entry_findings(kind: str, name: str, entries: Sequence[Router | Service]) -> Iterator[Finding]:
    """Yield the findings for a required router or service, which must exist and be enabled."""
    if not entries:
        yield unhealthy(Cause.NOT_FOUND, f"{kind} {name} does not exist")
    for entry in entries:
        detail = clean("; ".join(entry.error))
        if entry.status is State.DISABLED:
            yield unhealthy(Cause.CONFIGURATION_ERROR, f"{kind} {entry.name} is disabled: {detail}")
        elif entry.status is State.WARNING:
            yield degraded(Cause.CONFIGURATION_ERROR, f"{kind} {entry.name} has a warning: {detail}")


def server_findings(service: Service, *, must_serve: bool) -> Iterator[Finding]:
    """Yield a finding if the service has no servers, or servers that are down."""
    if service.servers is None:
        return
    if service.servers == 0:
        yield (unhealthy if must_serve else degraded)(Cause.BACKEND_DOWN, f"service {service.name} has no servers")
    elif len(service.down) >= service.servers:
        yield unhealthy(Cause.BACKEND_DOWN, f"all {service.servers} server(s) of service {service.name} are DOWN")
    elif not service.serving and (must_serve or service.down):
        yield unhealthy(Cause.BACKEND_DOWN, f"each server of service {service.name} is DOWN or has the weight 0")
    elif service.down:
        yield degraded(
            Cause.BACKEND_DOWN,
            f"{len(service.down)} of {service.servers} servers of service {service.name} are DOWN: {join_some(service.down)}",
        )


def forwarding_findings(service: Service, final: Sequence[Service]) -> Iterator[Finding]:
    """Yield the findings for the services to which a required one passes its requests. It is only degraded while one of them serves."""
    serves = any(other.servers is None or other.serving for other in final)
    if service.weighted is not None and not service.forwards_to:
        yield unhealthy(Cause.BACKEND_DOWN, f"all weights of service {service.name} are 0")
    for other in final:
        for finding in server_findings(other, must_serve=True):
            yield (degraded if serves else unhealthy)(Cause.BACKEND_DOWN, f"behind {service.name}, {finding.sentence}")
