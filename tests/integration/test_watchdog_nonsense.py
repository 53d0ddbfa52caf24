"""Fuzz test of the real watchdog. The agent and the watchdog share only messages, so corrupt messages simulate corrupt memory."""

from __future__ import annotations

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
from agent.watchdog.protocol import Adopt, GroupReport, HandOver, Register, Request, Suspend, UseDevice, decode_reply, encode
from tests.polling import limit_s
from tests.servers.watchdog_process import BUDGET_S, OWN_DELAY_S, UID, Running, in_production, sleeper

MOST = 1000
ABSURD = (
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


def nonsense(draw: random.Random, now_ns: int) -> bytes:
    """Return a message that must not move the deadline of group g in epoch 1: truncated, invalid, or with a wrong epoch or time."""
    kind = draw.randrange(5)
    if kind == 0:
        return draw.randbytes(draw.randrange(1, 300))
    verbs: list[Request] = [
        HandOver("g", 1, now_ns, now_ns, "n"),
        Suspend("g", 1),
        protocol.Release("g"),
        Register("g", "/nowhere/data", UID, 0.5),
        Adopt("g"),
        UseDevice("/nowhere/watchdog", 4),
    ]
    message = json.loads(encode(draw.choice(verbs)))
    if kind == 1:  # a wrong epoch, or a time that is past, earlier or too far ahead
        far = draw.choice([0, 1, now_ns - 1, now_ns + 10**6, now_ns + 700 * NANOSECONDS, 2**63 - 1])
        other = HandOver("g", draw.choice([0, 2, 99]), now_ns + 5 * NANOSECONDS, now_ns + 5 * NANOSECONDS, "n")
        return encode(draw.choice([HandOver("g", 1, far, far, "n"), HandOver("g", 1, far, now_ns, "n"), other, Suspend("g", 2)]))
    if kind == 2:
        whole = encode(draw.choice(verbs))
        return whole[: draw.randrange(1, len(whole))]
    key = draw.choice(sorted(message))
    value = draw.choice([wrong for wrong in ABSURD if not (key == "nonce" and isinstance(wrong, str)) and wrong != message[key]])
    broken = {**message, key: value} if kind == 3 else {name: what for name, what in message.items() if name != key}
    return json.dumps(broken).encode()


@pytest.mark.timed
def test_nonsense_neither_moves_nor_ends_a_deadline(tmp_path: Path) -> None:
    """Every message gets a reply, mostly a refusal. The original deadline fires on time, and no other process is killed."""
    draw = random.Random(5)  # noqa: S311 - a fixed seed for repeatable messages
    state, data, bystander = (tmp_path / name for name in ("state", "data", "bystander"))
    for folder in (state, data, bystander):
        folder.mkdir()
    with ExitStack() as stack:
        running = Running(state, stack)
        running.ask(Register("g", str(data), UID, BUDGET_S))
        acknowledged = running.arm(4.0)
        assert isinstance(acknowledged, protocol.Acknowledged)
        deadline = acknowledged.boot_ns / NANOSECONDS
        service = stack.enter_context(sleeper(data))
        other = stack.enter_context(sleeper(bystander))
        in_production(data, service.pid)
        said = 0
        while said < MOST and time.clock_gettime(time.CLOCK_BOOTTIME) < deadline - 1:
            message = nonsense(draw, read_clocks().boot_ns)
            running.client.send(message)
            answer = decode_reply(running.client.recv(protocol.MAX_REPLY_BYTES))
            assert not isinstance(answer, protocol.Acknowledged), message
            said += 1
        assert said > MOST / 10
        report = running.ask(Adopt("g"))
        assert isinstance(report, GroupReport)
        assert (report.phase, report.epoch, report.boot_ns, report.raw_ns) == ("armed", 1, acknowledged.boot_ns, acknowledged.raw_ns)
        assert service.poll() is None
        assert service.wait(10) == -signal.SIGKILL
        assert 0 <= time.clock_gettime(time.CLOCK_BOOTTIME) - deadline < limit_s(BUDGET_S + OWN_DELAY_S)
        assert other.poll() is None
