"""Fuzz test of the real watchdog. The agent and the watchdog share only messages, so corrupt messages simulate corrupt memory."""

import json
import random
import signal
import time
from contextlib import ExitStack
from pathlib import Path

import pytest

from agent.watchdog import protocol
from agent.watchdog.deadline import NANOSECONDS
from agent.watchdog.host import read_clocks
from agent.watchdog.protocol import Adopt, GroupReport, HandOver, Pause, Register, Request, UseDevice, decode_reply, encode
from tests.polling import limit_s
from tests.servers.watchdog_process import BUDGET_S, OBSERVATION_MARGIN_S, UID, WatchdogProcess, mark_as_primary, sleeper

pytestmark = pytest.mark.extended

MAX_MESSAGES = 1000
INVALID_VALUES = (
    0,
    1,
    -1,
    2**31,
    2**62,
    2**63 - 1,
    2**63,
    2**64,
    10**400,
    1.5,
    float("nan"),
    float("inf"),
    True,
    None,
    "1",
    "",
    "x" * 5000,
    [],
    {},
)


def invalid_message(rng: random.Random, now_ns: int) -> bytes:
    """Return a message that must not move the deadline of group g in epoch 1: truncated, invalid, or with a wrong epoch or time."""
    kind = rng.randrange(5)
    if kind == 0:
        return rng.randbytes(rng.randrange(1, 300))
    requests: list[Request] = [
        HandOver("g", 1, now_ns, now_ns, "n"),
        Pause("g", 1),
        protocol.Release("g"),
        Register("g", "/nowhere/data", UID, 0.5),
        Adopt("g"),
        UseDevice("/nowhere/watchdog", 4),
    ]
    message = json.loads(encode(rng.choice(requests)))
    if kind == 1:  # a wrong epoch, or a time that is past, earlier or too far ahead
        bad_time_ns = rng.choice([0, 1, now_ns - 1, now_ns + 10**6, now_ns + 700 * NANOSECONDS, 2**63 - 1])
        other = HandOver("g", rng.choice([0, 2, 99]), now_ns + 5 * NANOSECONDS, now_ns + 5 * NANOSECONDS, "n")
        return encode(
            rng.choice([HandOver("g", 1, bad_time_ns, bad_time_ns, "n"), HandOver("g", 1, bad_time_ns, now_ns, "n"), other, Pause("g", 2)])
        )
    if kind == 2:
        encoded = encode(rng.choice(requests))
        return encoded[: rng.randrange(1, len(encoded))]
    key = rng.choice(sorted(message))
    value = rng.choice(
        [candidate for candidate in INVALID_VALUES if not (key == "nonce" and isinstance(candidate, str)) and candidate != message[key]]
    )
    broken = {**message, key: value} if kind == 3 else {name: field_value for name, field_value in message.items() if name != key}
    return json.dumps(broken).encode()


@pytest.mark.timed
def test_invalid_messages_neither_move_nor_cancel_a_deadline(tmp_path: Path) -> None:
    """Every message gets a reply, mostly a refusal. The original deadline fires on time, and no other process is killed."""
    rng = random.Random(5)  # noqa: S311 - a fixed seed for repeatable messages
    state, data, bystander = (tmp_path / name for name in ("state", "data", "bystander"))
    for directory in (state, data, bystander):
        directory.mkdir()
    with ExitStack() as stack:
        watchdog = WatchdogProcess(state, stack)
        watchdog.ask(Register("g", str(data), UID, BUDGET_S))
        acknowledged = watchdog.arm(4.0)
        assert isinstance(acknowledged, protocol.Acknowledged)
        deadline = acknowledged.boot_ns / NANOSECONDS
        service = stack.enter_context(sleeper(data))
        other = stack.enter_context(sleeper(bystander))
        mark_as_primary(data, service.pid)
        sent = 0
        while sent < MAX_MESSAGES and time.clock_gettime(time.CLOCK_BOOTTIME) < deadline - 1:
            message = invalid_message(rng, read_clocks().boot_ns)
            watchdog.client.send(message)
            reply = decode_reply(watchdog.client.recv(protocol.MAX_REPLY_BYTES))
            assert not isinstance(reply, protocol.Acknowledged), message
            sent += 1
        assert sent > MAX_MESSAGES / 10
        report = watchdog.ask(Adopt("g"))
        assert isinstance(report, GroupReport)
        assert (report.phase, report.epoch, report.boot_ns, report.raw_ns) == ("armed", 1, acknowledged.boot_ns, acknowledged.raw_ns)
        assert service.poll() is None
        assert service.wait(10) == -signal.SIGKILL
        assert 0 <= time.clock_gettime(time.CLOCK_BOOTTIME) - deadline < limit_s(BUDGET_S + OBSERVATION_MARGIN_S)
        assert other.poll() is None
