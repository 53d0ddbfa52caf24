"""The certificate that the local Postgres serves."""

from __future__ import annotations

from collections.abc import AsyncIterator

import psycopg

from actions.base import ActionError
from actions.postgres.certificates import tls_files
from actions.postgres.session import PostgresSession, error_summary
from agent.configuration.engine_section import postgres_of
from agent.decision.severity import Severity
from agent.preconditions.certificates import (
    HANDSHAKE_ERRORS,
    expiry,
    file_expiry,
    file_in_use,
    no_handshake,
    served_certificate,
)
from agent.preconditions.definition import Context, Observation, Scope, precondition, unknown
from agent.preconditions.local_postgres import local_postgres
from agent.toolkit.security.tls import Tls
from agent.toolkit.threads import in_thread
from checks.network import POSTGRES_SSL_REQUEST


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="clients and standbys that verify it cannot connect from then on",
    remedy="Replace the file with a renewed certificate. The agent then reloads Postgres",
    runs_while=lambda context: context.is_server_running,
    every_s=60.0,
    confirm_s=0.0,
)
async def postgres_certificate(context: Context) -> AsyncIterator[Observation]:
    """Postgres serves the certificate in its `ssl_cert_file`, and neither that nor its CA [expires soon](security.md#certificates)."""
    instance = await context.once_in_thread(local_postgres)
    host = context.configuration.nodes[context.node].address
    port = postgres_of(context.group, context.node).external_port or instance.port
    try:
        served = await served_certificate(host, port, Tls(), POSTGRES_SSL_REQUEST, b"S")
    except HANDSHAKE_ERRORS as error:
        yield no_handshake(context, "", "its Postgres", error)
        return
    if served is None:
        return
    is_verified = instance.tls.get("sslmode", "").startswith("verify")
    yield expiry(context, "served", f"the certificate that Postgres on {context.node} serves", served, is_verified=is_verified)
    try:
        async with PostgresSession(instance) as session:
            files = await tls_files(instance, session)
    except (ActionError, psycopg.Error) as error:
        yield unknown("", f"cannot read the TLS settings of Postgres on {context.node} ({error_summary(error)})")
        return
    if certificate := files.get("ssl_cert_file"):
        yield await in_thread(file_in_use, context, "Postgres", served, certificate)
    if ca := files.get("ssl_ca_file"):
        for observation in await in_thread(lambda: [*file_expiry(context, ca, is_ca=True)]):
            yield observation
