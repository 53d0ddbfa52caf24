"""The Sentinel client. It connects as to any Redis and pipelines all queries about one master.

config/catalog/sentinel.yaml lists the permissions that its user needs.
"""

from __future__ import annotations

from agent.toolkit.hosts import with_port
from agent.toolkit.text import clean
from checks.network import ProbeFailed, Reason
from checks.redis.client import Refused, Session, Target
from checks.sentinel.facts import SentinelFacts, parse_facts, parse_pairs

DEFAULT_PORT = 26379
MAX_MASTERS = 20
UNKNOWN_MASTER = "no such master"


def target_at(host: str, port: int, *, tls: bool) -> Target:
    """Return the target for the Sentinel at a host and a port."""
    return Target(f"Sentinel at {with_port(host, port)}", host, port, tls=tls)


async def read_facts(session: Session, master: str) -> SentinelFacts:
    """Read the Sentinel's current view of `master`. The caller enforces the deadline.

    Raises ProbeFailed if it does not know this master, or is not a Sentinel.
    """
    address, master_reply, replicas, info, quorum_reply = await session.pipeline(
        ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", master),
        ("SENTINEL", "MASTER", master),
        ("SENTINEL", "REPLICAS", master),
        ("INFO", "sentinel"),
        ("SENTINEL", "CKQUORUM", master),
    )
    for reply in (master_reply, address, replicas, info):
        if isinstance(reply, Refused):
            raise _explain_refusal(reply, session, master)
    refusal = "" if not isinstance(quorum_reply, Refused) else clean(quorum_reply.text)
    try:
        return parse_facts(address, master_reply, replicas, info, refusal)
    except ValueError, KeyError:
        raise ProbeFailed(Reason.GARBAGE, f"{session.name} did not send a valid Sentinel response") from None


async def read_master_names(session: Session) -> list[str]:
    """Return the names of the first MAX_MASTERS masters, or none if this user may not list them."""
    (reply,) = await session.pipeline(("SENTINEL", "MASTERS"))
    try:
        return sorted(parse_pairs(master)["name"] for master in reply)[:MAX_MASTERS] if isinstance(reply, list) else []
    except ValueError, KeyError:
        return []


def _explain_refusal(error: Refused, session: Session, master: str) -> ProbeFailed:
    if UNKNOWN_MASTER in error.text.lower():
        return ProbeFailed(Reason.FAILED, f"{session.name} does not monitor a master named {clean(master)}")
    if "unknown command" in error.text.lower():
        return ProbeFailed(Reason.GARBAGE, f"{session.name} is not a Sentinel")
    return error
