"""Tests of the kernel fence against the real packet filter, in a separate network namespace."""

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
from agent.configuration.model import Configuration
from agent.configuration.sections.coordination import Consul, Coordination
from agent.decision.group import FenceLayer
from agent.decision.lease import HeldLease, LeaseState
from agent.group.commands import lease as lease_writer
from agent.group.commands.lease import arm_fences
from agent.group.fences import kernel_lease
from agent.group.fences.kernel_lease import KernelLease, build_kernel_lease, build_port, remove_stale_rules
from agent.toolkit.instant import Instant
from tests.polling import eventually_async
from tests.servers.network_namespace import own_network, ruleset
from tests.unit.agent.node_harness import SPEC, NodeHarness, ShiftedClock, first_record, node_harness

pytestmark = pytest.mark.smoke

PORT = 5432


@dataclass
class KernelFence:
    """A kernel lease on a port, with a clock that the test advances."""

    clock: ShiftedClock
    port: Port
    lease: KernelLease
    expirations: list[int] = field(default_factory=list)

    @property
    def port_filter(self) -> PortFilter:
        return self.port.read()

    def deadline_in(self, seconds: float) -> Instant:
        return self.clock.now().after(seconds)

    @property
    def status(self) -> tuple[bool, int | None, str]:
        return self.lease.is_working, self.lease.epoch, self.lease.problem


async def kernel_fence(*, required: bool) -> AsyncIterator[KernelFence]:
    with own_network():
        clock = ShiftedClock()
        port = Port("main", "h1", PORT, (ip_address("192.0.2.2"),))
        expirations = list[int]()
        lease = KernelLease("main", port, clock, required=required, on_expired=lambda: expirations.append(1))
        yield KernelFence(clock, Port("main", "h1", PORT, (ip_address("192.0.2.2"),)), lease, expirations)
        await lease.disconnect()


@pytest.fixture
async def optional_fence() -> AsyncIterator[KernelFence]:
    async for instance in kernel_fence(required=False):
        yield instance
        instance.port.disconnect()


@pytest.fixture
async def required_fence() -> AsyncIterator[KernelFence]:
    """A kernel fence that the configuration requires."""
    async for instance in kernel_fence(required=True):
        yield instance
        instance.port.disconnect()


async def test_port_starts_closed_and_existing_rules_are_adopted(optional_fence: KernelFence) -> None:
    assert optional_fence.status == (False, None, "")
    await optional_fence.lease.install()
    assert (optional_fence.port_filter, optional_fence.status) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))
    optional_fence.port.open_permanently()
    await optional_fence.lease.install()
    assert optional_fence.port_filter == PortFilter(PortFilterState.PERMANENT)


async def test_port_is_open_for_an_epoch_and_never_beyond_the_deadline(optional_fence: KernelFence) -> None:
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    assert optional_fence.status == (True, 7, "")
    remaining_ms = optional_fence.port_filter.remaining_ms
    assert remaining_ms is not None
    assert 25_000 < remaining_ms <= 30_000
    await optional_fence.lease.arm(7, optional_fence.deadline_in(60.0))
    assert (optional_fence.port_filter.remaining_ms or 0) > 50_000
    await optional_fence.lease.arm(7, optional_fence.deadline_in(10.0))
    assert (optional_fence.port_filter.remaining_ms or 0) <= 10_000


async def test_clock_with_the_earlier_deadline_applies(optional_fence: KernelFence) -> None:
    deadline = optional_fence.deadline_in(30.0)
    await optional_fence.lease.arm(7, Instant(deadline.boot_ns, optional_fence.deadline_in(5.0).raw_ns))
    assert (optional_fence.port_filter.remaining_ms or 0) <= 5_000


async def test_port_switches_between_permanently_open_leased_and_closed(optional_fence: KernelFence) -> None:
    await optional_fence.lease.open_permanently()
    assert (optional_fence.port_filter, optional_fence.status) == (PortFilter(PortFilterState.PERMANENT), (True, None, ""))
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    assert (optional_fence.port_filter.state, optional_fence.lease.epoch) == (PortFilterState.LEASED, 7)
    await optional_fence.lease.open_permanently()
    assert (optional_fence.port_filter, optional_fence.lease.epoch) == (PortFilter(PortFilterState.PERMANENT), None)
    await optional_fence.lease.close()
    assert (optional_fence.port_filter, optional_fence.status) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))
    assert optional_fence.expirations == []


async def test_port_change_is_skipped_if_its_precondition_no_longer_holds(optional_fence: KernelFence) -> None:
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    await optional_fence.lease.open_permanently(lambda: False)
    await optional_fence.lease.close(lambda: False)
    assert (optional_fence.port_filter.state, optional_fence.lease.epoch) == (PortFilterState.LEASED, 7)


@pytest.mark.parametrize("remaining_s", [-1.0, 0.0, 0.01])
async def test_expired_deadline_closes_the_port(optional_fence: KernelFence, remaining_s: float) -> None:
    await optional_fence.lease.open_permanently()
    await optional_fence.lease.arm(7, optional_fence.deadline_in(remaining_s))
    assert (optional_fence.port_filter, optional_fence.status) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))


async def test_expiry_is_counted_and_the_port_reopens_only_with_a_valid_deadline(optional_fence: KernelFence) -> None:
    await optional_fence.lease.arm(7, optional_fence.deadline_in(0.5))
    await eventually_async(lambda: optional_fence.port_filter.state is PortFilterState.CLOSED, 5, "it expires by itself")
    assert optional_fence.expirations == []
    await optional_fence.lease.arm(7, optional_fence.deadline_in(-0.1))
    assert (optional_fence.port_filter, optional_fence.lease.epoch) == (PortFilter(PortFilterState.CLOSED), None)
    await optional_fence.lease.arm(7, optional_fence.deadline_in(0.5))
    await eventually_async(lambda: optional_fence.port_filter.state is PortFilterState.CLOSED, 5, "it expires by itself")
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    assert (optional_fence.port_filter.state, optional_fence.lease.epoch, optional_fence.expirations) == (PortFilterState.LEASED, 7, [1])
    await optional_fence.lease.arm(8, optional_fence.deadline_in(0.5))
    await eventually_async(lambda: optional_fence.port_filter.state is PortFilterState.CLOSED, 5, "it expires by itself")
    await optional_fence.lease.close()
    assert optional_fence.expirations == [1, 1]
    await optional_fence.lease.close()
    assert optional_fence.expirations == [1, 1]


async def test_flushed_rules_are_restored_by_the_next_renewal_without_counting_an_expiry(optional_fence: KernelFence) -> None:
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    netlink = Netfilter()
    netlink.apply_batch((delete_table("quorate_main"),))
    netlink.close()
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    assert (optional_fence.port_filter.state, optional_fence.status, optional_fence.expirations) == (
        PortFilterState.LEASED,
        (True, 7, ""),
        [],
    )


async def test_missing_rules_are_installed_closed_if_the_deadline_has_passed(optional_fence: KernelFence) -> None:
    await optional_fence.lease.arm(7, optional_fence.deadline_in(-0.1))
    assert (optional_fence.port_filter, optional_fence.status) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))


async def test_port_counts_as_armed_during_a_renewal_only_in_the_same_epoch(
    optional_fence: KernelFence, monkeypatch: pytest.MonkeyPatch
) -> None:
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    epochs: list[int | None] = []
    real = Port.renew

    def observing_renew(port: Port, remaining_ms: int) -> None:
        epochs.append(optional_fence.lease.epoch)
        real(port, remaining_ms)

    monkeypatch.setattr(Port, "renew", observing_renew)
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    await optional_fence.lease.arm(8, optional_fence.deadline_in(30.0))
    assert (epochs, optional_fence.lease.epoch) == ([7, None], 8)


async def test_port_stays_closed_if_the_agent_stalls_between_reading_the_clock_and_opening_it(
    optional_fence: KernelFence, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The process stalls for 29 s each time after it has read the clock."""
    real = Port.open_for

    def frozen(port: Port, remaining_ms: int) -> None:
        optional_fence.clock.shift_s += 29.0
        real(port, remaining_ms)

    monkeypatch.setattr(Port, "open_for", frozen)
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    assert (optional_fence.port_filter, optional_fence.status) == (PortFilter(PortFilterState.CLOSED), (True, None, ""))


async def test_port_is_rearmed_with_the_remaining_time_after_a_short_stall(
    optional_fence: KernelFence, monkeypatch: pytest.MonkeyPatch
) -> None:
    real = Port.renew
    stalls = [2.0]

    def stalled(port: Port, remaining_ms: int) -> None:
        optional_fence.clock.shift_s += stalls.pop()
        real(port, remaining_ms)

    await optional_fence.lease.open_permanently()
    monkeypatch.setattr(Port, "renew", stalled)
    deadline = optional_fence.deadline_in(30.0)
    await optional_fence.lease.arm(7, deadline)
    assert (optional_fence.port_filter.state, optional_fence.lease.epoch) == (PortFilterState.LEASED, 7)
    assert (optional_fence.port_filter.remaining_ms or 0) <= 28_000


def fail(*_: object) -> None:
    raise ActionError("the packet filter refused: no memory")


async def test_optional_fence_is_uninstalled_when_the_packet_filter_fails(
    optional_fence: KernelFence, monkeypatch: pytest.MonkeyPatch
) -> None:
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    with monkeypatch.context() as patch:
        patch.setattr(Port, "renew", fail)
        await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    assert (optional_fence.port_filter, optional_fence.status) == (
        PortFilter(PortFilterState.MISSING),
        (False, None, "the packet filter refused: no memory"),
    )
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    assert (optional_fence.port_filter.state, optional_fence.status) == (PortFilterState.LEASED, (True, 7, ""))


async def test_required_fence_stays_installed_when_the_packet_filter_fails(
    required_fence: KernelFence, monkeypatch: pytest.MonkeyPatch
) -> None:
    await required_fence.lease.arm(7, required_fence.deadline_in(30.0))
    monkeypatch.setattr(Port, "renew", fail)
    await required_fence.lease.arm(7, required_fence.deadline_in(30.0))
    assert (required_fence.port_filter.state, required_fence.status) == (
        PortFilterState.LEASED,
        (False, None, "the packet filter refused: no memory"),
    )


async def test_problem_is_reported_if_uninstalling_fails_too(optional_fence: KernelFence, monkeypatch: pytest.MonkeyPatch) -> None:
    for name in ("renew", "uninstall"):
        monkeypatch.setattr(Port, name, fail)
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    assert optional_fence.status == (False, None, "the packet filter refused: no memory")


async def test_fence_counts_as_broken_only_after_two_timeouts(optional_fence: KernelFence, monkeypatch: pytest.MonkeyPatch) -> None:
    await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
    release = threading.Event()
    monkeypatch.setattr(kernel_lease, "TIMEOUT_S", 0.05)
    monkeypatch.setattr(Port, "renew", lambda *_: release.wait(10))
    sentence = "the packet filter did not respond within 0.05 s"
    try:
        await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
        assert optional_fence.status == (True, None, sentence)
        await optional_fence.lease.arm(7, optional_fence.deadline_in(30.0))
        assert optional_fence.status == (False, None, sentence)
    finally:
        release.set()


# ---------------------------------------------------------------------------------------------------- configuration

CONFIG_TEMPLATE = """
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


def configuration_with(fence: str, *, local: bool = True, peer: str = "192.0.2.2") -> Configuration:
    """Return a configuration with the given `fence` setting. It is for a single host if `local` is set, and for Consul otherwise."""
    configuration = parse(CONFIG_TEMPLATE.format(fence=fence, peer=peer), "f", {})
    return configuration if local else configuration.model_copy(update={"coordination": Coordination(consul=Consul())})


def kernel_lease_for(configuration: Configuration) -> tuple[KernelLease | None, str]:
    return build_kernel_lease(configuration, group_spec_of(configuration, "main"), "pg1", ShiftedClock())


def test_explicit_fence_list_requires_the_kernel_fence_only_if_it_is_listed() -> None:
    assert kernel_lease_for(configuration_with("[seal, watchdog]")) == (None, "")
    assert kernel_lease_for(configuration_with("[]", local=False)) == (None, "")
    lease, unavailable_reason = kernel_lease_for(configuration_with("[seal, kernel, watchdog]"))
    assert lease is not None
    assert (lease._required, unavailable_reason) == (True, "")


def test_auto_uses_an_optional_kernel_fence_only_with_several_hosts() -> None:
    assert kernel_lease_for(configuration_with("auto")) == (None, "")
    lease, unavailable_reason = kernel_lease_for(configuration_with("auto", local=False))
    assert lease is not None
    assert (lease._required, unavailable_reason) == (False, "")


def test_auto_omits_the_kernel_fence_if_a_node_has_a_host_name_as_its_address() -> None:
    sentence = "the packet filter needs IP addresses, not host names ('db2.example' does not appear to be an IPv4 or IPv6 address)"
    assert kernel_lease_for(configuration_with("auto", local=False, peer="db2.example")) == (None, sentence)


def test_rules_that_are_no_longer_configured_are_removed() -> None:
    configuration = configuration_with("auto")
    spec = group_spec_of(configuration, "main")
    with own_network(), contextlib.ExitStack() as stack:
        port = build_port(configuration, spec, "pg2")
        stack.callback(port.disconnect)
        assert (port.table, port.port) == ("quorate_main", 5433)
        port.close()
        assert ruleset().count("ip saddr 192.0.2.1 ip daddr != 192.0.2.100 accept") == 1
        port.close()
        remove_stale_rules(configuration, spec, "pg1")
        assert port.read() == PortFilter(PortFilterState.CLOSED)
        os.seteuid(65534)
        try:
            assert remove_stale_rules(configuration, spec, "pg2") == "quorate_main", "without privileges, the remaining table is returned"
        finally:
            os.seteuid(0)
        assert remove_stale_rules(configuration, spec, "pg2") == ""
        assert port.read() == PortFilter(PortFilterState.MISSING)


# ---------------------------------------------------------------------------------------------------- arming by the lease writer


def hold_lease(harness: NodeHarness, **changes: object) -> HeldLease:
    """Make this node the leader of epoch 1, with a renewal that was sent just now."""
    held_lease = HeldLease(first_record(**changes), 3, "s1", confirmed_sent_at=harness.clock.now())
    harness.runtime_state.held_lease = held_lease
    return held_lease


async def test_kernel_fence_is_armed_with_the_deadline_that_the_watchdog_acknowledged(harness: NodeHarness) -> None:
    kernel = harness.with_kernel()
    harness.watchdog.shorten_by_s = 0.5
    held_lease = hold_lease(harness)
    assert held_lease.deadline is not None
    await arm_fences(harness.context)
    assert kernel.armed == [(1, held_lease.deadline.after(-0.5))]
    assert kernel.preceding_watchdog_calls == ["hand_over pg-main"]
    hold_lease(harness)
    await arm_fences(harness.context)
    assert kernel.armed[1:] == [(1, harness.context.effective_deadline)]


async def test_kernel_fence_is_not_armed_if_the_watchdog_refuses(harness: NodeHarness) -> None:
    kernel = harness.with_kernel()
    harness.watchdog.error = "its deadline passed"
    hold_lease(harness)
    await arm_fences(harness.context)
    assert kernel.calls == []


async def test_kernel_fence_without_a_watchdog_is_armed_with_the_lease_deadline() -> None:
    async with node_harness(replace(SPEC, required_fences=frozenset({FenceLayer.KERNEL}))) as harness:
        kernel = harness.with_kernel()
        held_lease = hold_lease(harness)
        await arm_fences(harness.context)
        assert kernel.armed == [(1, held_lease.deadline)]
        assert harness.watchdog.calls == []


async def test_port_is_permanently_open_during_a_pause_and_leased_again_afterwards(
    harness: NodeHarness, monkeypatch: pytest.MonkeyPatch
) -> None:
    kernel = harness.with_kernel()
    hold_lease(harness, paused=True)
    monkeypatch.setattr(lease_writer, "can_disarm", lambda _: True)
    await arm_fences(harness.context)
    assert (kernel.calls[-1], kernel.preceding_watchdog_calls[-1]) == ("stand", "pause pg-main 1")
    monkeypatch.undo()
    await arm_fences(harness.context)
    assert (kernel.calls[-1], kernel.preceding_watchdog_calls[-1]) == ("arm", "hand_over pg-main")


async def test_missing_or_released_lease_arms_nothing(harness: NodeHarness) -> None:
    kernel = harness.with_kernel()
    await arm_fences(harness.context)
    hold_lease(harness, state=LeaseState.VACATED)
    await arm_fences(harness.context)
    assert (kernel.calls, harness.watchdog.calls) == ([], [])
