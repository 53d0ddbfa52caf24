import pytest

from agent.toolkit.instant import NANOSECONDS, Instant
from tests.simulator.clocks import HostClocks, SimulatedClock


def test_boot_and_raw_clocks_run_at_their_own_rates() -> None:
    instant = HostClocks(boot_rate=1.01, raw_rate=0.99, base_s=100.0).instant(10.0)
    assert instant == Instant(int(110.1 * NANOSECONDS), int(109.9 * NANOSECONDS))


def test_monotonic_clock_stops_while_the_host_is_suspended() -> None:
    clocks = HostClocks(suspended_s=4.0)
    assert clocks.monotonic_s(10.0) == 106.0
    assert clocks.instant(10.0).boot_ns == 110 * NANOSECONDS


def test_reboot_resets_the_clocks() -> None:
    clocks = HostClocks(suspended_s=3.0)
    clocks.restart(50.0)
    assert clocks.monotonic_s(51.0) == 101.0


def test_deadline_is_reached_when_either_clock_reaches_it() -> None:
    clocks = HostClocks(boot_rate=1.25, raw_rate=1.0, base_s=0.0)
    moment = Instant(5 * NANOSECONDS, 5 * NANOSECONDS)
    assert clocks.until_s(moment, 0.0) == pytest.approx(4.0)
    assert clocks.until_s(moment, 6.0) < 0


def test_timers_of_a_slow_host_take_longer() -> None:
    assert HostClocks(raw_rate=0.5).world_delay_s(1.0) == 2.0


def test_agents_clock_reads_the_clocks_of_its_host() -> None:
    clocks = HostClocks(base_s=7.0, wall_offset_s=3600.0)
    clock = SimulatedClock(clocks, lambda: 2.0, lambda: 255, lambda: 0.5)
    assert clock.now() == clocks.instant(2.0)
    assert clock.wall_s() == 1_800_003_602.0
    assert (clock.nonce(), clock.fraction()) == ("00000000000000ff", 0.5)
