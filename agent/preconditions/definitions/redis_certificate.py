"""The certificate that the local Redis serves."""

from __future__ import annotations

from collections.abc import AsyncIterator

from actions.base import ActionError
from actions.redis.certificates import tls_files
from actions.redis.instance import LOOPBACK
from actions.redis.session import connected
from agent.configuration.engine_section import redis_of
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
from agent.preconditions.local_redis import local_redis
from agent.toolkit.threads import in_thread


@precondition(
    Scope.MEMBER,
    Severity.CRITICAL,
    consequence="clients, replicas and agents cannot connect from then on",
    remedy="Replace the file with a renewed certificate. The agent then makes Redis load it",
    applies=lambda context: redis_of(context.group, context.node).tls,
    runs_while=lambda context: context.is_server_running,
    every_s=60.0,
    confirm_s=0.0,
)
async def redis_certificate(context: Context) -> AsyncIterator[Observation]:
    """Redis serves the certificate in its `tls-cert-file`, and neither that nor its CA [expires soon](security.md#certificates)."""
    instance = await context.once_in_thread(local_redis)
    section = redis_of(context.group, context.node).tls
    assert section is not None
    tls = section.client_tls
    try:
        served = await served_certificate(LOOPBACK, instance.local.port, tls)
    except HANDSHAKE_ERRORS as error:
        yield no_handshake(context, "", "its Redis", error)
        return
    if served is None:
        return
    yield expiry(context, "served", f"the certificate that Redis on {context.node} serves", served, is_verified=tls.verify)
    try:
        async with connected(instance.local) as session:
            files = {name: instance.data_dir / file for name, file in (await tls_files(session)).items()}
    except ActionError as error:
        yield unknown("", f"cannot read the TLS settings of Redis on {context.node} ({error})")
        return
    if certificate := files.get("tls-cert-file"):
        yield await in_thread(file_in_use, context, "Redis", served, certificate)
    if ca := files.get("tls-ca-cert-file"):
        for observation in await in_thread(lambda: [*file_expiry(context, ca, is_ca=True)]):
            yield observation
