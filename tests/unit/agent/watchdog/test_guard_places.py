"""Tests of groups other than Postgres: real processes in a directory, and addresses whose presence is faked."""

from __future__ import annotations

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from agent.watchdog import guard, host, places
from agent.watchdog.deadline import NANOSECONDS, Moment, TargetKind
from agent.watchdog.guard import Guard
from agent.watchdog.process import service_pids
from agent.watchdog.protocol import Acknowledged, Done, Refused, Register, Release
from tests.polling import eventually
from tests.unit.agent.watchdog.test_guard import Kept, hand_over, registration, time_stops_at

UID = os.getuid()
Run = Callable[[], int]


@pytest.fixture
def kept() -> Kept:
    return Kept()


@pytest.fixture
def watch(kept: Kept) -> Guard:
    return Guard(kept.lines.append, kept)


@pytest.fixture
def run(tmp_path: Path) -> Iterator[Run]:
    with ExitStack() as stack:

        def start() -> int:
            child = subprocess.Popen(["/bin/sleep", "60"], cwd=tmp_path)
            stack.callback(child.wait)
            stack.callback(child.kill)
            eventually(lambda: child.pid in service_pids(str(tmp_path), UID))
            return child.pid

        yield start


def test_a_service_of_a_folder_may_run_under_a_deadline_only(watch: Guard, tmp_path: Path, run: Run) -> None:
    assert watch.register(registration(tmp_path)._replace(kind=TargetKind.FOLDER.value)) == Done()
    with time_stops_at(host.read_clocks()):
        assert isinstance(hand_over(watch, 0.5), Acknowledged)
        pid = run()
        watch.enforce()
    assert service_pids(str(tmp_path), UID) == (pid,)
    eventually(lambda: watch.enforce() or not service_pids(str(tmp_path), UID))
    stray = run()
    eventually(lambda: watch.enforce() or stray not in service_pids(str(tmp_path), UID))


def test_what_runs_already_lives_until_its_first_deadline(watch: Guard, kept: Kept, tmp_path: Path, run: Run) -> None:
    pid = run()
    now = host.read_clocks()
    later = Moment(now.boot_ns + NANOSECONDS, now.raw_ns + NANOSECONDS)
    first = registration(tmp_path)._replace(kind=TargetKind.FOLDER.value, epoch=1, boot_ns=later.boot_ns, raw_ns=later.raw_ns, nonce="n")
    assert watch.register(first) == Done()
    assert list(kept.groups) == ["g"], "a restarted watchdog still guards it"
    again = [watch.register(first), watch.register(first._replace(group="other"))]
    assert [answer.reason for answer in again if isinstance(answer, Refused)] == ["not_proven", "armed"], "it is guarded already"
    last = Moment(later.boot_ns - NANOSECONDS // 10, later.raw_ns - NANOSECONDS // 10)
    with time_stops_at(last):
        while host.read_clocks().raw_ns < last.raw_ns:
            watch.enforce()
    assert service_pids(str(tmp_path), UID) == (pid,)
    eventually(lambda: watch.enforce() or not service_pids(str(tmp_path), UID))


def test_what_ran_already_and_got_no_lease_is_left_as_it_ran(watch: Guard, kept: Kept, tmp_path: Path, run: Run) -> None:
    pid = run()
    now = host.read_clocks()
    later = Moment(now.boot_ns + NANOSECONDS, now.raw_ns + NANOSECONDS)
    first = registration(tmp_path)._replace(kind=TargetKind.FOLDER.value, epoch=1, boot_ns=later.boot_ns, raw_ns=later.raw_ns, nonce="n")
    assert watch.register(first) == Done()
    assert (watch.release(Release("g")), kept.groups) == (Done(), {})
    assert watch.register(first) == Done(), "it may be tried again"
    assert isinstance(hand_over(watch, 2), Acknowledged)
    assert isinstance(watch.release(Release("g")), Refused), "it has a lease"
    assert service_pids(str(tmp_path), UID) == (pid,)


def test_a_trial_ends_when_the_service_is_registered_for_good(watch: Guard, kept: Kept, tmp_path: Path) -> None:
    """The service stopped before it got a lease. Its agent relies on the registration, and does not send it again."""
    now = host.read_clocks()
    for_good = registration(tmp_path)._replace(kind=TargetKind.FOLDER.value)
    first = for_good._replace(epoch=1, boot_ns=now.boot_ns + 600 * NANOSECONDS, raw_ns=now.raw_ns + 600 * NANOSECONDS, nonce="n")
    assert (watch.register(first), watch.register(for_good), watch.release(Release("g"))) == (Done(), Done(), Done())
    assert list(kept.groups) == ["g"]
    assert isinstance(hand_over(watch, 2), Acknowledged)


def test_one_that_may_no_longer_see_is_not_armed_anew(watch: Guard, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The group was registered when the watchdog had more privileges. An epoch that is already armed can still be extended."""
    assert watch.register(registration(tmp_path)._replace(kind=TargetKind.FOLDER.value)) == Done()
    assert isinstance(hand_over(watch, 5), Acknowledged)
    monkeypatch.setattr(guard, "can_kill", lambda _: False)
    assert isinstance(hand_over(watch, 6), Acknowledged)
    assert isinstance(hand_over(watch, 7, epoch=2), Refused)


def test_what_is_armed_goes_along_with_a_service_that_moved(watch: Guard, tmp_path: Path, run: Run) -> None:
    """Regression test: a recreated container had another directory. The old one stayed guarded, so the deadline killed nothing."""
    before = registration(tmp_path / "before")._replace(kind=TargetKind.FOLDER.value)
    assert watch.register(before) == Done()
    with time_stops_at(host.read_clocks()):
        assert isinstance(hand_over(watch, 0.5), Acknowledged)
        assert watch.register(before._replace(data_dir=str(tmp_path))) == Done()
        pid = run()
        watch.enforce()
    assert service_pids(str(tmp_path), UID) == (pid,)
    eventually(lambda: watch.enforce() or not service_pids(str(tmp_path), UID))


def test_of_addresses_alone_the_host_loses_them(watch: Guard, kept: Kept, monkeypatch: pytest.MonkeyPatch) -> None:
    here = {"192.0.2.100/24"}
    taken = []

    def remove(address: str) -> str:
        taken.append(address)
        here.discard(address)
        return ""

    monkeypatch.setattr(guard, "remove_address", remove)
    monkeypatch.setattr(places, "is_assigned", lambda address: address in here)
    request = Register("g", "", UID, 0.5, ("192.0.2.100/24",), TargetKind.ADDRESSES.value)
    assert watch.register(request) == Done()
    assert watch.register(request._replace(group="other")) == Done(), "two groups without a directory do not conflict"
    assert isinstance(hand_over(watch, 5), Refused), "no new epoch is armed while the address is assigned"
    eventually(lambda: watch.enforce() or not here)
    eventually(lambda: watch.enforce() or isinstance(hand_over(watch, 0.05), Acknowledged))
    here.add("192.0.2.100/24")
    eventually(lambda: watch.enforce() or not here)
    assert set(taken) == {"192.0.2.100/24"}
    assert kept.groups["g"].kind == TargetKind.ADDRESSES


@pytest.mark.parametrize(("capabilities", "is_taken"), [(b"0000000000001000", False), (b"0000000000001020", True)])
def test_a_unit_that_it_may_not_kill_is_refused(
    watch: Guard, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capabilities: bytes, is_taken: bool
) -> None:
    """The shipped unit runs the watchdog as postgres, without CAP_KILL, so it could not enforce a deadline on another user's unit."""
    monkeypatch.setattr(os, "geteuid", lambda: 4242)
    monkeypatch.setattr(places, "read_cached", lambda *_: b"Uid:\t4242\nCapEff:\t" + capabilities + b"\n")
    answer = watch.register(registration(tmp_path)._replace(kind=TargetKind.CGROUP.value, uid=0))
    assert (answer == Done(), isinstance(answer, Refused)) == (is_taken, not is_taken)
