"""Tests of the kernel fence against the real packet filter, in a separate network namespace."""

from __future__ import annotations

import contextlib
import os
import threading
from collections.abc import AsyncIterator
from dataclasses import dataclass, field, replace
from ipaddress import ip_address

import pytest

from actions.base import ActionError
from actions.netfilter import Netfilter, delete_table
from actions.port import Port, PortFilter, PortFilterState
from agent.configuration.group_spec import group_spec_of
from agent.configuration.loader import parse
from agent.configuration.model import Configuration, Consul, Coordination
from agent.decision.group import FenceLayer
from agent.decision.lease import HeldLease, LeaseState
from agent.group.commands import lease as lease_writer
from agent.group.commands.lease import arm_fences
from agent.group.fences import kernel_lease
from agent.group.fences.kernel_lease import KernelLease, build_kernel_lease, build_port, remove_stale_rules
from agent.toolkit.instant import Instant
from tests.polling import eventually_async
from tests.servers.own_network import own_network, ruleset
from tests.unit.agent.stage import SPEC, ShiftedClock, Stage, first_record, staged

PORT = 5432


@dataclass
class Stand:
    """A kernel lease on a port, with a clock that the test advances."""

    clock: ShiftedClock
    port: Port
    lease: KernelLease
    cuts: list[int] = field(default_factory=list)

    @property
    def door(self) -> PortFilter:
        return self.port.read()

    def in_s(self, seconds: float) -> Instant:
        return self.clock.now().after(seconds)

    @property
    def told(self) -> tuple[bool, int | None, str]:
        return self.lease.is_working, self.lease.epoch, self.lease.problem


async def standing(*, required: bool) -> AsyncIterator[Stand]:
    with own_network():
        clock = ShiftedClock()
        port = Port("main", "h1", PORT, (ip_address("192.0.2.2"),))
        cuts = list[int]()
        lease = KernelLease("main", port, clock, required=required, on_expired=lambda: cuts.append(1))
        yield Stand(clock, Port("main", "h1", PORT, (ip_address("192.0.2.2"),)), lease, cuts)
        await lease.disconnect()


@pytest.fixture
async def stand() -> AsyncIterator[Stand]:
    async for one in standing(required=False):
        yield one
        one.port.disconnect()


@pytest.fixture
async def strict() -> AsyncIterator[Stand]:
    """A kernel fence that the configuration requires."""
    async for one in standing(required=True):
        yield one
        one.port.disconnect()


async def test_it_begins_closed_and_adopts_what_an_earlier_life_left(stand: Stand) -> None:
    assert stand.told == (False, None, "")
    await stand.lease.install()
    assert (stand.door, stand.told) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))
    stand.port.open_permanently()
    await stand.lease.install()
    assert stand.door == PortFilter(PortFilterState.PERMANENT)


async def test_it_is_leased_for_an_epoch_never_longer_than_the_deadline(stand: Stand) -> None:
    await stand.lease.arm(7, stand.in_s(30.0))
    assert stand.told == (True, 7, "")
    left_ms = stand.door.remaining_ms
    assert left_ms is not None
    assert 25_000 < left_ms <= 30_000
    await stand.lease.arm(7, stand.in_s(60.0))
    assert (stand.door.remaining_ms or 0) > 50_000
    await stand.lease.arm(7, stand.in_s(10.0))
    assert (stand.door.remaining_ms or 0) <= 10_000


async def test_the_nearer_clock_counts(stand: Stand) -> None:
    deadline = stand.in_s(30.0)
    await stand.lease.arm(7, Instant(deadline.boot_ns, stand.in_s(5.0).raw_ns))
    assert (stand.door.remaining_ms or 0) <= 5_000


async def test_a_standing_door_becomes_a_leased_one_and_back(stand: Stand) -> None:
    await stand.lease.open_permanently()
    assert (stand.door, stand.told) == (PortFilter(PortFilterState.PERMANENT), (True, None, ""))
    await stand.lease.arm(7, stand.in_s(30.0))
    assert (stand.door.state, stand.lease.epoch) == (PortFilterState.LEASED, 7)
    await stand.lease.open_permanently()
    assert (stand.door, stand.lease.epoch) == (PortFilter(PortFilterState.PERMANENT), None)
    await stand.lease.close()
    assert (stand.door, stand.told) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))
    assert stand.cuts == []


async def test_a_wish_that_is_over_when_its_turn_comes_is_dropped(stand: Stand) -> None:
    await stand.lease.arm(7, stand.in_s(30.0))
    await stand.lease.open_permanently(lambda: False)
    await stand.lease.close(lambda: False)
    assert (stand.door.state, stand.lease.epoch) == (PortFilterState.LEASED, 7)


@pytest.mark.parametrize("left_s", [-1.0, 0.0, 0.01])
async def test_a_deadline_that_is_over_closes(stand: Stand, left_s: float) -> None:
    await stand.lease.open_permanently()
    await stand.lease.arm(7, stand.in_s(left_s))
    assert (stand.door, stand.told) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))


async def test_what_the_kernel_cut_is_counted_and_opened_anew_only_under_a_live_deadline(stand: Stand) -> None:
    await stand.lease.arm(7, stand.in_s(0.5))
    await eventually_async(lambda: stand.door.state is PortFilterState.CLOSED, 5, "it expires by itself")
    assert stand.cuts == []
    await stand.lease.arm(7, stand.in_s(-0.1))
    assert (stand.door, stand.lease.epoch) == (PortFilter(PortFilterState.CLOSED), None)
    await stand.lease.arm(7, stand.in_s(0.5))
    await eventually_async(lambda: stand.door.state is PortFilterState.CLOSED, 5, "it expires by itself")
    await stand.lease.arm(7, stand.in_s(30.0))
    assert (stand.door.state, stand.lease.epoch, stand.cuts) == (PortFilterState.LEASED, 7, [1])
    await stand.lease.arm(8, stand.in_s(0.5))
    await eventually_async(lambda: stand.door.state is PortFilterState.CLOSED, 5, "it expires by itself")
    await stand.lease.close()
    assert stand.cuts == [1, 1]
    await stand.lease.close()
    assert stand.cuts == [1, 1]


async def test_a_flushed_filter_comes_back_with_the_next_renewal_and_was_no_cut(stand: Stand) -> None:
    await stand.lease.arm(7, stand.in_s(30.0))
    line = Netfilter()
    line.apply_batch((delete_table("quorate_main"),))
    line.close()
    await stand.lease.arm(7, stand.in_s(30.0))
    assert (stand.door.state, stand.told, stand.cuts) == (PortFilterState.LEASED, (True, 7, ""), [])


async def test_a_flushed_filter_under_a_deadline_that_is_over_comes_back_closed(stand: Stand) -> None:
    await stand.lease.arm(7, stand.in_s(-0.1))
    assert (stand.door, stand.told) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))


async def test_while_it_is_renewed_the_lease_of_before_counts(stand: Stand, monkeypatch: pytest.MonkeyPatch) -> None:
    await stand.lease.arm(7, stand.in_s(30.0))
    seen: list[int | None] = []
    real = Port.renew

    def looked(port: Port, left_ms: int) -> None:
        seen.append(stand.lease.epoch)
        real(port, left_ms)

    monkeypatch.setattr(Port, "renew", looked)
    await stand.lease.arm(7, stand.in_s(30.0))
    await stand.lease.arm(8, stand.in_s(30.0))
    assert (seen, stand.lease.epoch) == ([7, None], 8)


async def test_a_freeze_between_clock_and_door_leaves_nothing_open(stand: Stand, monkeypatch: pytest.MonkeyPatch) -> None:
    """The process stalls for 29 s each time after it has read the clock."""
    real = Port.open_for

    def frozen(port: Port, left_ms: int) -> None:
        stand.clock.shift_s += 29.0
        real(port, left_ms)

    monkeypatch.setattr(Port, "open_for", frozen)
    await stand.lease.arm(7, stand.in_s(30.0))
    assert (stand.door, stand.told) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))


async def test_a_short_stall_is_armed_again(stand: Stand, monkeypatch: pytest.MonkeyPatch) -> None:
    real = Port.renew
    stalls = [2.0]

    def stalled(port: Port, left_ms: int) -> None:
        stand.clock.shift_s += stalls.pop()
        real(port, left_ms)

    await stand.lease.open_permanently()
    monkeypatch.setattr(Port, "renew", stalled)
    deadline = stand.in_s(30.0)
    await stand.lease.arm(7, deadline)
    assert (stand.door.state, stand.lease.epoch) == (PortFilterState.LEASED, 7)
    assert (stand.door.remaining_ms or 0) <= 28_000


def breaks(*_: object) -> None:
    raise ActionError("the packet filter refused: no memory")


async def test_a_door_that_does_not_obey_is_taken_away(stand: Stand, monkeypatch: pytest.MonkeyPatch) -> None:
    await stand.lease.arm(7, stand.in_s(30.0))
    with monkeypatch.context() as patch:
        patch.setattr(Port, "renew", breaks)
        await stand.lease.arm(7, stand.in_s(30.0))
    assert (stand.door, stand.told) == (PortFilter(PortFilterState.MISSING), (False, None, "the packet filter refused: no memory"))
    await stand.lease.arm(7, stand.in_s(30.0))
    assert (stand.door.state, stand.told) == (PortFilterState.LEASED, (True, 7, ""))


async def test_a_door_that_must_stand_stays_where_it_is(strict: Stand, monkeypatch: pytest.MonkeyPatch) -> None:
    await strict.lease.arm(7, strict.in_s(30.0))
    monkeypatch.setattr(Port, "renew", breaks)
    await strict.lease.arm(7, strict.in_s(30.0))
    assert (strict.door.state, strict.told) == (PortFilterState.LEASED, (False, None, "the packet filter refused: no memory"))


async def test_a_door_that_cannot_even_be_taken_away_is_told(stand: Stand, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("renew", "uninstall"):
        monkeypatch.setattr(Port, name, breaks)
    await stand.lease.arm(7, stand.in_s(30.0))
    assert stand.told == (False, None, "the packet filter refused: no memory")


async def test_one_late_answer_is_no_broken_fence_two_are(stand: Stand, monkeypatch: pytest.MonkeyPatch) -> None:
    await stand.lease.arm(7, stand.in_s(30.0))
    held = threading.Event()
    monkeypatch.setattr(kernel_lease, "TIMEOUT_S", 0.05)
    monkeypatch.setattr(Port, "renew", lambda *_: held.wait(10))
    sentence = "the packet filter did not respond within 0.05 s"
    try:
        await stand.lease.arm(7, stand.in_s(30.0))
        assert stand.told == (True, None, sentence)
        await stand.lease.arm(7, stand.in_s(30.0))
        assert stand.told == (False, None, sentence)
    finally:
        held.set()


# ---------------------------------------------------------------------------------------------------- configuration

FILE = """
coordination: {{local: {{path: /var/lib/quorate/c.sqlite}}}}
nodes: {{pg1: {{api: 192.0.2.1:8480, address: 192.0.2.1}}, pg2: {{api: 192.0.2.2:8480, address: {peer}}}}}
groups:
  main:
    engine: postgres
    fence: {fence}
    members: {{pg1: {{}}, pg2: {{port: 5433, data_dir: /srv/pg2}}}}
    postgres: {{data_dir: /srv/pg, socket_dir: /run/postgresql}}
    follows_leader: [{{vip: {{address: 192.0.2.100/24}}}}]
"""


def written(fence: str, *, local: bool = True, peer: str = "192.0.2.2") -> Configuration:
    """Return a configuration with the given `fence` setting. It is for a single host if `local` is set, and for Consul otherwise."""
    configuration = parse(FILE.format(fence=fence, peer=peer), "f", {})
    return configuration if local else configuration.model_copy(update={"coordination": Coordination(consul=Consul())})


def wired(configuration: Configuration) -> tuple[KernelLease | None, str]:
    return build_kernel_lease(configuration, group_spec_of(configuration, "main"), "pg1", ShiftedClock())


def test_a_list_is_exactly_what_it_says() -> None:
    assert wired(written("[seal, watchdog]")) == (None, "")
    assert wired(written("[]", local=False)) == (None, "")
    lease, absence = wired(written("[seal, kernel, watchdog]"))
    assert lease is not None
    assert (lease._required, absence) == (True, "")


def test_auto_wants_it_on_several_hosts() -> None:
    assert wired(written("auto")) == (None, "")
    lease, absence = wired(written("auto", local=False))
    assert lease is not None
    assert (lease._required, absence) == (False, "")


def test_auto_goes_without_it_where_a_node_has_no_number() -> None:
    sentence = "the packet filter needs IP addresses, not host names ('db2.example' does not appear to be an IPv4 or IPv6 address)"
    assert wired(written("auto", local=False, peer="db2.example")) == (None, sentence)


def test_a_door_that_nobody_wants_any_more_is_taken_away() -> None:
    configuration = written("auto")
    spec = group_spec_of(configuration, "main")
    with own_network(), contextlib.ExitStack() as stack:
        door = build_port(configuration, spec, "pg2")
        stack.callback(door.disconnect)
        assert (door.table, door.port) == ("quorate_main", 5433)
        door.close()
        assert ruleset().count("ip saddr 192.0.2.1 ip daddr != 192.0.2.100 accept") == 1
        door.close()
        remove_stale_rules(configuration, spec, "pg1")
        assert door.read() == PortFilter(PortFilterState.CLOSED)
        os.seteuid(65534)
        try:
            assert remove_stale_rules(configuration, spec, "pg2") == "quorate_main", "without privileges, the remaining table is returned"
        finally:
            os.seteuid(0)
        assert remove_stale_rules(configuration, spec, "pg2") == ""
        assert door.read() == PortFilter(PortFilterState.MISSING)


# ---------------------------------------------------------------------------------------------------- arming by the lease writer


def hold(stage: Stage, **changes: object) -> HeldLease:
    """Make this node the leader of epoch 1, with a renewal that was sent just now."""
    held_lease = HeldLease(first_record(**changes), 3, "s1", confirmed_sent_at=stage.clock.now())
    stage.runtime_state.held_lease = held_lease
    return held_lease


async def test_the_kernel_gets_what_the_watchdog_acknowledged(stage: Stage) -> None:
    kernel = stage.with_kernel()
    stage.watchdog.shorter_s = 0.5
    held_lease = hold(stage)
    assert held_lease.deadline is not None
    await arm_fences(stage.tools)
    assert kernel.armed == [(1, held_lease.deadline.after(-0.5))]
    assert kernel.after == ["hand_over pg-main"]
    hold(stage)
    await arm_fences(stage.tools)
    assert kernel.armed[1:] == [(1, stage.tools.effective_deadline)]


async def test_the_kernel_gets_nothing_that_the_watchdog_refused(stage: Stage) -> None:
    kernel = stage.with_kernel()
    stage.watchdog.error = "its deadline passed"
    hold(stage)
    await arm_fences(stage.tools)
    assert kernel.calls == []


async def test_the_kernel_alone_gets_the_own_deadline() -> None:
    async with staged(replace(SPEC, required_fences=frozenset({FenceLayer.KERNEL}))) as stage:
        kernel = stage.with_kernel()
        held_lease = hold(stage)
        await arm_fences(stage.tools)
        assert kernel.armed == [(1, held_lease.deadline)]
        assert stage.watchdog.calls == []


async def test_in_a_pause_the_port_stands_open_and_is_leased_again_with_its_end(stage: Stage, monkeypatch: pytest.MonkeyPatch) -> None:
    kernel = stage.with_kernel()
    hold(stage, paused=True)
    monkeypatch.setattr(lease_writer, "can_disarm", lambda _: True)
    await arm_fences(stage.tools)
    assert (kernel.calls[-1], kernel.after[-1]) == ("stand", "suspend pg-main 1")
    monkeypatch.undo()
    await arm_fences(stage.tools)
    assert (kernel.calls[-1], kernel.after[-1]) == ("arm", "hand_over pg-main")


async def test_a_lease_that_was_given_up_arms_nothing(stage: Stage) -> None:
    kernel = stage.with_kernel()
    await arm_fences(stage.tools)
    hold(stage, state=LeaseState.VACATED)
    await arm_fences(stage.tools)
    assert (kernel.calls, stage.watchdog.calls) == ([], [])
