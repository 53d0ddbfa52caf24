"""Tests of groups other than Postgres: real processes in a directory, and addresses whose presence is faked."""

import os
import subprocess
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from agent.toolkit.system.capabilities import CAP_KILL, CAP_NET_ADMIN
from agent.watchdog import guard, host, targets
from agent.watchdog.deadline import NANOSECONDS, Moment, TargetKind
from agent.watchdog.guard import Guard
from agent.watchdog.process import service_pids
from agent.watchdog.protocol import Acknowledged, Done, Refused, Register, Release
from tests.polling import eventually
from tests.unit.agent.watchdog.test_guard import FakeStore, arm, registration, time_stops_at

UID = os.getuid()
StartProcess = Callable[[], int]


@pytest.fixture
def store() -> FakeStore:
    return FakeStore()


@pytest.fixture
def enforcer(store: FakeStore) -> Guard:
    return Guard(store.lines.append, store)


@pytest.fixture
def start_process(tmp_path: Path) -> Iterator[StartProcess]:
    with ExitStack() as stack:

        def start() -> int:
            child = subprocess.Popen(["/bin/sleep", "60"], cwd=tmp_path)
            stack.callback(child.wait)
            stack.callback(child.kill)
            eventually(lambda: child.pid in service_pids(str(tmp_path), UID))
            return child.pid

        yield start


def test_directory_service_may_run_only_under_a_deadline(enforcer: Guard, tmp_path: Path, start_process: StartProcess) -> None:
    assert enforcer.register(registration(tmp_path)._replace(kind=TargetKind.FOLDER.value)) == Done()
    with time_stops_at(host.read_clocks()):
        assert isinstance(arm(enforcer, 0.5), Acknowledged)
        pid = start_process()
        enforcer.enforce()
    assert service_pids(str(tmp_path), UID) == (pid,)
    eventually(lambda: enforcer.enforce() or not service_pids(str(tmp_path), UID))
    stray = start_process()
    eventually(lambda: enforcer.enforce() or stray not in service_pids(str(tmp_path), UID))


def test_provisionally_registered_service_runs_until_its_first_deadline(
    enforcer: Guard, store: FakeStore, tmp_path: Path, start_process: StartProcess
) -> None:
    pid = start_process()
    now = host.read_clocks()
    later = Moment(now.boot_ns + NANOSECONDS, now.raw_ns + NANOSECONDS)
    provisional = registration(tmp_path)._replace(
        kind=TargetKind.FOLDER.value, epoch=1, boot_ns=later.boot_ns, raw_ns=later.raw_ns, nonce="n"
    )
    assert enforcer.register(provisional) == Done()
    assert list(store.groups) == ["g"], "a restarted watchdog still guards it"
    replies = [enforcer.register(provisional), enforcer.register(provisional._replace(group="other"))]
    assert [reply.reason for reply in replies if isinstance(reply, Refused)] == ["not_proven", "armed"], "it is guarded already"
    last = Moment(later.boot_ns - NANOSECONDS // 10, later.raw_ns - NANOSECONDS // 10)
    with time_stops_at(last):
        while host.read_clocks().raw_ns < last.raw_ns:
            enforcer.enforce()
    assert service_pids(str(tmp_path), UID) == (pid,)
    eventually(lambda: enforcer.enforce() or not service_pids(str(tmp_path), UID))


def test_provisionally_registered_service_without_a_lease_is_released_and_keeps_running(
    enforcer: Guard, store: FakeStore, tmp_path: Path, start_process: StartProcess
) -> None:
    pid = start_process()
    now = host.read_clocks()
    later = Moment(now.boot_ns + NANOSECONDS, now.raw_ns + NANOSECONDS)
    provisional = registration(tmp_path)._replace(
        kind=TargetKind.FOLDER.value, epoch=1, boot_ns=later.boot_ns, raw_ns=later.raw_ns, nonce="n"
    )
    assert enforcer.register(provisional) == Done()
    assert (enforcer.release(Release("g")), store.groups) == (Done(), {})
    assert enforcer.register(provisional) == Done(), "it may be tried again"
    assert isinstance(arm(enforcer, 2), Acknowledged)
    assert isinstance(enforcer.release(Release("g")), Refused), "it has a lease"
    assert service_pids(str(tmp_path), UID) == (pid,)


def test_permanent_registration_replaces_a_provisional_one(enforcer: Guard, store: FakeStore, tmp_path: Path) -> None:
    """The service stopped before it got a lease. Its agent relies on the registration, and does not send it again."""
    now = host.read_clocks()
    permanent = registration(tmp_path)._replace(kind=TargetKind.FOLDER.value)
    provisional = permanent._replace(epoch=1, boot_ns=now.boot_ns + 600 * NANOSECONDS, raw_ns=now.raw_ns + 600 * NANOSECONDS, nonce="n")
    assert (enforcer.register(provisional), enforcer.register(permanent), enforcer.release(Release("g"))) == (Done(), Done(), Done())
    assert list(store.groups) == ["g"]
    assert isinstance(arm(enforcer, 2), Acknowledged)


def test_watchdog_that_cannot_kill_the_service_refuses_a_new_epoch(
    enforcer: Guard, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The group was registered when the watchdog had more privileges. An epoch that is already armed can still be extended."""
    assert enforcer.register(registration(tmp_path)._replace(kind=TargetKind.FOLDER.value)) == Done()
    assert isinstance(arm(enforcer, 5), Acknowledged)
    monkeypatch.setattr(guard, "can_kill", lambda _: False)
    assert isinstance(arm(enforcer, 6), Acknowledged)
    assert isinstance(arm(enforcer, 7, epoch=2), Refused)


def test_deadline_follows_a_service_that_moved_to_another_directory(enforcer: Guard, tmp_path: Path, start_process: StartProcess) -> None:
    """Regression test: a recreated container had another directory. The old one stayed guarded, so the deadline killed nothing."""
    before = registration(tmp_path / "before")._replace(kind=TargetKind.FOLDER.value)
    assert enforcer.register(before) == Done()
    with time_stops_at(host.read_clocks()):
        assert isinstance(arm(enforcer, 0.5), Acknowledged)
        assert enforcer.register(before._replace(data_dir=str(tmp_path))) == Done()
        pid = start_process()
        enforcer.enforce()
    assert service_pids(str(tmp_path), UID) == (pid,)
    eventually(lambda: enforcer.enforce() or not service_pids(str(tmp_path), UID))


def test_addresses_only_group_is_fenced_by_removing_its_addresses(
    enforcer: Guard, store: FakeStore, monkeypatch: pytest.MonkeyPatch
) -> None:
    assigned = {"192.0.2.100/24"}
    removed = []

    def remove(address: str) -> str:
        removed.append(address)
        assigned.discard(address)
        return ""

    monkeypatch.setattr(guard, "remove_address", remove)
    monkeypatch.setattr(targets, "is_assigned", lambda address: address in assigned)
    request = Register("g", "", UID, 0.5, ("192.0.2.100/24",), TargetKind.ADDRESSES.value)
    assert enforcer.register(request) == Done()
    assert enforcer.register(request._replace(group="other")) == Done(), "two groups without a directory do not conflict"
    assert isinstance(arm(enforcer, 5), Refused), "no new epoch is armed while the address is assigned"
    eventually(lambda: enforcer.enforce() or not assigned)
    eventually(lambda: enforcer.enforce() or isinstance(arm(enforcer, 0.05), Acknowledged))
    assigned.add("192.0.2.100/24")
    eventually(lambda: enforcer.enforce() or not assigned)
    assert set(removed) == {"192.0.2.100/24"}
    assert store.groups["g"].kind == TargetKind.ADDRESSES


@pytest.mark.parametrize(("capabilities", "is_accepted"), [({CAP_NET_ADMIN}, False), ({CAP_NET_ADMIN, CAP_KILL}, True)])
def test_cgroup_is_refused_without_the_capability_to_kill_it(
    enforcer: Guard, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capabilities: set[int], is_accepted: bool
) -> None:
    """The shipped unit runs the watchdog as postgres, without CAP_KILL, so it could not enforce a deadline on another user's unit."""
    monkeypatch.setattr(os, "geteuid", lambda: 4242)
    monkeypatch.setattr("agent.watchdog.process_access._has", lambda *needed: capabilities.issuperset(needed))
    reply = enforcer.register(registration(tmp_path)._replace(kind=TargetKind.CGROUP.value, uid=0))
    assert (reply == Done(), isinstance(reply, Refused)) == (is_accepted, not is_accepted)
