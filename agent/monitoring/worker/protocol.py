"""Messages between the agent and a check worker.

Requests are pickled, because the worker trusts the agent. Replies are lines of JSON with a size limit, which the agent validates.
"""

from __future__ import annotations

import math
import pickle
import struct
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from functools import cache, lru_cache
from itertools import islice
from typing import Any

from pydantic import TypeAdapter

from agent.monitoring.facts import MAX_TEXT, ReceivedFacts, as_json
from agent.monitoring.probing import MAX_LOG_LINES, Bug, Outcome, without_secrets
from agent.toolkit.json_validation import validate_json
from checks.base import Facts, Result, Status
from checks.measuring import Description, Measured, Sample

MAX_REPLY_BYTES = 128 << 10
MAX_SENTENCE = 2000
MAX_PARTS = 200
LENGTH = struct.Struct("!I")
"""Precedes each request."""


@dataclass(frozen=True, slots=True)
class Run:
    """Run a check once. `factory` is a pickled callable that constructs it, and is sent with the first run only."""

    check_id: int
    timeout_s: float
    may_block_s: float
    """How long the run may block the worker's event loop before the worker is killed."""
    is_batched: bool
    factory: bytes | None


@dataclass(frozen=True, slots=True)
class Drop:
    """Cancel and close a check."""

    check_id: int


def encode_request(request: Run | Drop) -> bytes:
    body = pickle.dumps(request)
    return LENGTH.pack(len(body)) + body


@dataclass(frozen=True, slots=True)
class Pool:
    """The fields of a node pool that agent.monitoring.cloudspaces reads."""

    name: str
    ready: int | None
    wanted: int | None
    min: int | None
    max: str | None
    server_class: str | None
    bid_usd_per_hour: str | None


@dataclass(frozen=True, slots=True)
class ReceivedCloudspace(ReceivedFacts):
    """Facts that also satisfy the `Cloudspace` protocol."""

    name: str
    region: str
    pools: tuple[Pool, ...]
    available_nodes: int | None
    access_ends_wall_s: float | None


@cache
def _descriptions_adapter() -> TypeAdapter[tuple[Description, ...]]:
    return TypeAdapter(tuple[Description, ...])


@lru_cache(64)
def _encode_descriptions(descriptions: tuple[Description, ...]) -> str:
    return _descriptions_adapter().dump_json(descriptions).decode()


@lru_cache(64)
def _decode_descriptions(text: str) -> tuple[Description, ...]:
    """Parse the descriptions. The result is cached, so that checks of one type share a single copy."""
    return _descriptions_adapter().validate_json(text)


@dataclass(frozen=True, slots=True)
class Reply:
    """The outcome of a `Run`."""

    check_id: int
    status: Status
    sentence: str
    latency_s: float = 0.0
    log: tuple[str, ...] = ()
    facts: ReceivedFacts | None = None
    cloudspace: ReceivedCloudspace | None = None
    """Replaces `facts` if they describe a cloudspace."""
    bug: Bug | None = None
    part: str = ""
    """`Check.part`, which the agent cannot look up for a plugin."""
    causes: tuple[str, ...] = ()
    descriptions: str = "[]"
    """`Measured.descriptions` as JSON text, because they rarely change."""
    samples: tuple[Sample, ...] = ()
    omitted_samples: int = 0
    is_alert_only: bool = False
    trigger_status: Status | None = None
    was_delayed: bool = field(default=False, kw_only=True)
    """The worker's event loop was held up during this run, so a failure may not be the target's fault."""

    @property
    def outcome(self) -> Outcome:
        facts = self.cloudspace or self.facts
        result = Result(
            self.status,
            self.sentence,
            self.latency_s,
            facts,
            self.log,
            causes=self.causes,
            is_alert_only=self.is_alert_only,
            trigger_status=self.trigger_status,
        )
        measured = Measured(_decode_descriptions(self.descriptions), self.samples, self.omitted_samples)
        return Outcome(without_secrets(result), self.bug, measured=measured)  # the worker knows only the secrets of its own checks


@cache
def _adapter() -> TypeAdapter[Reply]:
    return TypeAdapter(Reply)


def decode_reply(line: bytes) -> Reply:
    """Parse one line from a worker. Raises ValueError if it is not a valid reply."""
    reply = validate_json(_adapter(), line)
    _decode_descriptions(reply.descriptions)
    return reply


def encode_reply(reply: Reply) -> bytes:
    """Encode the reply as one line of at most MAX_REPLY_BYTES. The run's log and facts are omitted if they do not fit."""
    line = _adapter().dump_json(reply)
    if len(line) >= MAX_REPLY_BYTES:
        note = f"The log and facts of this run exceed {MAX_REPLY_BYTES >> 10} KiB and were omitted"
        short = replace(reply, log=(note,), facts=None, cloudspace=None, descriptions="[]", samples=(), omitted_samples=0)
        line = _adapter().dump_json(short)
    return line + b"\n"


def reply_of(check_id: int, outcome: Outcome, part: str) -> Reply:
    """Convert an outcome to bounded plain values. Calls the properties of a plugin's facts, and raises what they raise."""
    result = outcome.result
    bug = outcome.bug
    facts = None if result.facts is None else _transferable_facts(result.facts)
    return Reply(
        check_id,
        Status(result.status),
        _bounded_text(result.sentence, MAX_SENTENCE),
        _finite_float(result.latency_s) or 0.0,
        tuple(_bounded_text(line) for line in islice(result.log, MAX_LOG_LINES)),
        None if isinstance(facts, ReceivedCloudspace) else facts,
        facts if isinstance(facts, ReceivedCloudspace) else None,
        None if bug is None else Bug(_bounded_text(bug.origin), _bounded_text(bug.traceback, MAX_SENTENCE)),
        _bounded_text(part),
        result.causes,
        _encode_descriptions(outcome.measured.descriptions),
        outcome.measured.samples,
        outcome.measured.omitted,
        bool(result.is_alert_only),
        None if result.trigger_status is None else Status(result.trigger_status),
    )


def _transferable_facts(facts: Facts) -> ReceivedFacts:
    json_text = as_json(facts)
    parts: Mapping[str, Status] = {_bounded_text(name): Status(status) for name, status in islice(facts.parts.items(), MAX_PARTS)}
    if not all(hasattr(facts, name) for name in ("pools", "name", "region")):
        return ReceivedFacts(json_text, parts)
    cloudspace: Any = facts
    pools = tuple(_pool(pool) for pool in islice(cloudspace.pools, MAX_PARTS))
    available = _optional_int(getattr(facts, "available_nodes", None))
    ends_wall_s = _finite_float(getattr(facts, "access_ends_wall_s", None))
    return ReceivedCloudspace(
        json_text, parts, _bounded_text(cloudspace.name), _bounded_text(cloudspace.region), pools, available, ends_wall_s
    )


def _pool(pool: Any) -> Pool:
    ready, wanted, minimum = (_optional_int(getattr(pool, name, None)) for name in ("ready", "wanted", "min"))
    settings = (getattr(pool, name, None) for name in ("max", "server_class", "bid_usd_per_hour"))
    return Pool(
        _bounded_text(pool.name), ready, wanted, minimum, *(None if setting is None else _bounded_text(setting) for setting in settings)
    )


def _bounded_text(value: object, max_length: int = MAX_TEXT) -> str:
    return str(value)[:max_length].encode("utf-8", "replace").decode()


def _finite_float(value: float | None) -> float | None:
    return float(value) if value is not None and math.isfinite(value) else None


def _optional_int(value: int | None) -> int | None:
    return None if value is None else int(value)
