"""The certificates that Consul serves."""

from __future__ import annotations

from collections.abc import Iterator
from urllib.parse import urlsplit

from agent.configuration.model import ConsulConnection
from agent.decision.severity import Severity
from agent.preconditions.certificates import HANDSHAKE_ERRORS, expiry, no_handshake, served_certificate
from agent.preconditions.definition import Context, Observation, Scope, precondition

HTTPS_PORT = 443
TESTS_PER_HOUR = 20


def _connection(context: Context) -> ConsulConnection:
    consul = context.configuration.coordination.consul
    assert consul is not None
    return consul.in_site(context.configuration.nodes[context.node].site if consul.sites else None)


def _https_urls(context: Context) -> list[str]:
    return [url for url in _connection(context).urls if url.startswith("https:")]


@precondition(
    Scope.NODE,
    Severity.CRITICAL,
    consequence="agents cannot reach that Consul server from then on",
    remedy="Renew its certificate, and run `consul reload` there",
    applies=_https_urls,
    every_s=3600 / TESTS_PER_HOUR,
    confirm_s=0.0,
)
def consul_certificate(context: Context) -> Iterator[Observation]:
    """No certificate that Consul serves at an `https` URL [expires soon](security.md#certificates)."""
    tls = _connection(context).client_tls
    for url in _https_urls(context):
        address = urlsplit(url)
        try:
            certificate = served_certificate(address.hostname or "", address.port or HTTPS_PORT, tls)
        except HANDSHAKE_ERRORS as error:
            yield no_handshake(context, url, f"Consul at {url}", error)
            continue
        if certificate is not None:
            what = f"the certificate that Consul at {url} serves to {context.node}"
            yield expiry(context, url, what, certificate, is_verified=tls.verify)
