"""Reads the length of a queue for the `redis` check."""

from __future__ import annotations

from agent.toolkit.text import clean
from checks.base import Measurement, Unit
from checks.findings import Cause, Finding, unknown
from checks.network import ProbeFailed, Progress, Reason
from checks.redis.client import Refused, Session
from checks.thresholds import Thresholds, ValueFacts

QUEUE_LENGTH: Measurement[ValueFacts] = Measurement("queue_length", Unit.NONE, "The length of `queue`.", lambda f: f.value, is_key=True)
_LENGTH_COMMANDS = {"list": "LLEN", "zset": "ZCARD", "set": "SCARD", "hash": "HLEN", "stream": "XLEN"}


async def read_queue(session: Session, key: str, thresholds: Thresholds, progress: Progress) -> tuple[Finding, int | None]:
    """Return the finding for the length of `key`, and that length. A missing key is empty, because Redis deletes empty collections."""
    progress.enter("reading the length of the queue")
    name = clean(key)
    try:
        key_type = await session.execute("TYPE", key)
        if key_type != "none" and key_type not in _LENGTH_COMMANDS:
            return unknown(Cause.QUERY_FAILED, f"{name} is a {clean(key_type)}, not a list, set, sorted set, hash or stream"), None
        length = 0 if key_type == "none" else int(await session.execute(_LENGTH_COMMANDS[key_type], key))
    except Refused as error:
        if error.code in {"MOVED", "ASK"}:
            return unknown(Cause.QUERY_FAILED, f"{name} is on another node of the cluster ({clean(error.text)})"), None
        return error.failure.finding, None
    except ValueError:
        raise ProbeFailed(Reason.GARBAGE, f"{session.name} did not send a valid Redis response for the length of {name}") from None
    return thresholds.evaluate(f"the length of {name} is", length), length
