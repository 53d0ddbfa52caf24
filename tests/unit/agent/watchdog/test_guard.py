"""Tests of the guard and its groups, with real processes, real clocks and a fake data directory."""

import os
import struct
import subprocess
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

from agent.watchdog import evidence, guard, host, process
from agent.watchdog.deadline import NANOSECONDS, Deadline, Moment, Refusal, Target
from agent.watchdog.guard import Guard
from agent.watchdog.process import service_pids, title_of
from agent.watchdog.protocol import (
    MAX_GROUPS,
    Acknowledged,
    Done,
    Fenced,
    HandOver,
    Pause,
    Refused,
    Register,
    Release,
    Reply,
)
from tests.polling import WAIT_LIMIT_S, eventually

UID = os.getuid()
StartProcess = Callable[[Path], int]


class FakeStore:
    """Collects the log lines of a guard, and the groups and pauses that it saves."""

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.groups: dict[str, Target] = {}
        self.pauses: dict[str, Deadline] = {}
        self.is_full = False

    def save_groups(self, groups: dict[str, Target]) -> None:
        if self.is_full:
            raise OSError(28, "no space")
        self.groups = groups

    def save_pauses(self, pauses: dict[str, Deadline]) -> None:
        if self.is_full:
            raise OSError(28, "no space")
        self.pauses = pauses


@pytest.fixture
def store() -> FakeStore:
    return FakeStore()


@pytest.fixture
def enforcer(store: FakeStore) -> Guard:
    return Guard(store.lines.append, store)


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    directory = tmp_path / "data"
    directory.mkdir()
    return directory


@pytest.fixture
def start_process() -> Iterator[StartProcess]:
    with ExitStack() as stack:

        def start(directory: Path) -> int:
            child = subprocess.Popen(["/usr/bin/postgres", "60"], executable="/bin/sleep", cwd=directory)
            stack.callback(child.wait)
            stack.callback(child.kill)
            eventually(lambda: title_of(child.pid) == "/usr/bin/postgres" and child.pid in service_pids(str(directory), UID))
            return child.pid

        yield start


def registration(data_dir: Path, group: str = "g", budget_s: float = 0.5) -> Register:
    return Register(group, str(data_dir), UID, budget_s)


@contextmanager
def time_stops_at(last: Moment) -> Iterator[None]:
    """Stop the guard's clock at `last`, so that no later deadline passes however long a process takes to start."""
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(guard, "read_clocks", lambda: min(host.read_clocks(), last))
        yield


def arm(enforcer: Guard, ahead_s: float, epoch: int = 1, group: str = "g") -> Reply:
    """Arm the group with a deadline `ahead_s` from now. No time passes during the request, however busy the machine is."""
    now = host.read_clocks()
    ahead_ns = int(ahead_s * NANOSECONDS)
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(guard, "read_clocks", lambda: now)
        return enforcer.hand_over(HandOver(group, epoch, now.boot_ns + ahead_ns, now.raw_ns + ahead_ns, "n"))


def phase(enforcer: Guard, group: str = "g") -> str:
    return next(report.phase for report in enforcer.report().groups if report.group == group)


def write_control(data_dir: Path, state: int) -> None:
    (data_dir / "global").mkdir(exist_ok=True)
    (data_dir / "global" / "pg_control").write_bytes(struct.pack("=QIIi", 7, 1300, 1, state))


def mark_in_production(data_dir: Path, pid: int) -> None:
    write_control(data_dir, evidence.DbState.IN_PRODUCTION)
    (data_dir / "postmaster.pid").write_text("\n".join([str(pid), "d", "1", "2", "s", "l", "1 2", "ready   "]) + "\n")


def enforce_until(enforcer: Guard, condition: Callable[[], object]) -> None:
    """Run the guard as the watchdog's loop does, but without sleeping, until `condition` is true."""
    deadline = time.monotonic() + WAIT_LIMIT_S
    while not condition():
        assert time.monotonic() < deadline
        enforcer.enforce()


def test_passed_deadline_kills_the_service_and_keeps_it_read_only(
    enforcer: Guard, store: FakeStore, data_dir: Path, start_process: StartProcess
) -> None:
    assert enforcer.register(registration(data_dir)) == Done()
    assert store.groups == {"g": Target(str(data_dir), UID, 0.5)}
    with time_stops_at(host.read_clocks()):
        assert isinstance(arm(enforcer, 0.2), Acknowledged)
        start_process(data_dir)
        enforcer.enforce()
        assert len(service_pids(str(data_dir), UID)) == 1
        assert phase(enforcer) == "armed"
    enforce_until(enforcer, lambda: phase(enforcer) == "held")
    assert service_pids(str(data_dir), UID) == ()
    assert ["the lease expired (epoch 1" in line and "1 processes" in line for line in store.lines] == [True]
    assert isinstance(arm(enforcer, 5), Acknowledged)


def test_without_a_deadline_a_standby_is_left_alone_and_a_primary_is_killed(
    enforcer: Guard, data_dir: Path, start_process: StartProcess
) -> None:
    enforcer.register(registration(data_dir))
    pid = start_process(data_dir)
    write_control(data_dir, evidence.DbState.IN_ARCHIVE_RECOVERY)
    (data_dir / "postmaster.pid").write_text(f"{pid}\n")
    deadline = time.monotonic() + 0.4
    enforce_until(enforcer, lambda: time.monotonic() > deadline)
    assert service_pids(str(data_dir), UID) == (pid,)
    mark_in_production(data_dir, pid)
    enforce_until(enforcer, lambda: not service_pids(str(data_dir), UID))


def test_orphaned_server_processes_are_killed_even_without_a_lock_file(
    enforcer: Guard, data_dir: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(evidence, "STARTUP_GRACE_S", 0.0)
    monkeypatch.setattr(guard, "SCAN_INTERVAL_NS", NANOSECONDS // 10)
    enforcer.register(registration(data_dir))
    write_control(data_dir, evidence.DbState.IN_PRODUCTION)
    start_process(data_dir)
    enforce_until(enforcer, lambda: not service_pids(str(data_dir), UID))


def test_dead_primary_does_not_cause_a_process_scan_at_every_poll(enforcer: Guard, data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    scans: list[str] = []
    monkeypatch.setattr(guard, "is_writable", lambda *_: scans.append("scan"))
    monkeypatch.setattr(guard, "POLL_INTERVAL_NS", 1)
    monkeypatch.setattr(guard, "SLOW_POLL_INTERVAL_NS", 0)
    enforcer.register(registration(data_dir))
    write_control(data_dir, evidence.DbState.IN_PRODUCTION)
    for _ in range(20):
        enforcer.enforce()
    assert scans == ["scan"]


def test_a_writable_service_is_not_armed_for_a_new_epoch(enforcer: Guard, data_dir: Path, start_process: StartProcess) -> None:
    enforcer.register(registration(data_dir))
    assert isinstance(arm(enforcer, 5, epoch=1), Acknowledged)
    mark_in_production(data_dir, start_process(data_dir))
    assert isinstance(enforcer.register(registration(data_dir.parent)), Refused), "the old directory would go unguarded"
    assert isinstance(arm(enforcer, 6, epoch=1), Acknowledged)
    assert arm(enforcer, 6, epoch=2) == Refused("not_proven", Refusal.NOT_PROVEN.value)
    enforcer.enforce()
    assert len(service_pids(str(data_dir), UID)) == 1


def test_service_in_an_unknown_state_is_neither_armed_nor_fenced(enforcer: Guard, data_dir: Path, start_process: StartProcess) -> None:
    enforcer.register(registration(data_dir))
    write_control(data_dir, evidence.DbState.IN_CRASH_RECOVERY)
    start_process(data_dir)
    assert isinstance(arm(enforcer, 5), Refused)
    deadline = time.monotonic() + 0.3
    enforce_until(enforcer, lambda: time.monotonic() > deadline)
    assert len(service_pids(str(data_dir), UID)) == 1


def test_paused_primary_is_not_killed_until_it_is_armed_again(enforcer: Guard, data_dir: Path, start_process: StartProcess) -> None:
    enforcer.register(registration(data_dir))
    with time_stops_at(host.read_clocks()):
        arm(enforcer, 0.2)
        mark_in_production(data_dir, start_process(data_dir))
        assert enforcer.pause(Pause("g", 2)) == Refused("not_armed", Refusal.NOT_ARMED.value)
        assert enforcer.pause(Pause("g", 1)) == Done()
    deadline = time.monotonic() + 0.4
    enforce_until(enforcer, lambda: time.monotonic() > deadline)
    assert phase(enforcer) == "paused"
    assert len(service_pids(str(data_dir), UID)) == 1
    assert enforcer.exit_blocker() == ""
    assert isinstance(arm(enforcer, 0.1), Acknowledged)
    enforce_until(enforcer, lambda: not service_pids(str(data_dir), UID))


def test_release_is_refused_while_the_primary_runs(enforcer: Guard, data_dir: Path, start_process: StartProcess) -> None:
    enforcer.register(registration(data_dir))
    arm(enforcer, 5)
    pid = start_process(data_dir)
    mark_in_production(data_dir, pid)
    assert isinstance(enforcer.release(Release("g")), Refused)
    os.kill(pid, 9)
    eventually(lambda: not service_pids(str(data_dir), UID))
    assert enforcer.release(Release("g")) == Done()
    assert phase(enforcer) == "held"


def test_requested_fence_kills_an_armed_service(enforcer: Guard, data_dir: Path, start_process: StartProcess) -> None:
    enforcer.register(registration(data_dir))
    arm(enforcer, 5)
    start_process(data_dir)
    within_the_budget = host.read_clocks()
    assert enforcer.fence_now("g") is None
    assert enforcer.fence_now("g") is None
    assert phase(enforcer) == "fencing"
    assert enforcer.fence_result("g", within_the_budget) is None
    assert "being fenced" in enforcer.exit_blocker()
    enforce_until(enforcer, lambda: enforcer.fence_result("g", within_the_budget) == Fenced(left=0, killed=1))
    assert phase(enforcer) == "held"


def test_unkillable_process_is_reported_and_the_kill_is_retried(
    enforcer: Guard, data_dir: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    enforcer.register(registration(data_dir, budget_s=0.05))
    start_process(data_dir)
    with monkeypatch.context() as stuck:
        stuck.setattr(process, "_send", lambda *_: None)  # simulates a process in state D
        enforcer.fence_now("g")
        enforce_until(enforcer, lambda: enforcer.fence_result("g", host.read_clocks()) == Fenced(left=1, killed=1))
        assert phase(enforcer) == "fencing"
        before = host.read_clocks()
        enforcer.enforce()
        assert enforcer.wait_ns(before) > 0
        assert enforcer.wait_ns(host.read_clocks()) <= guard.SLOW_KILL_INTERVAL_NS
    enforce_until(enforcer, lambda: phase(enforcer) == "held")


def test_unkillable_group_does_not_delay_fencing_another(
    enforcer: Guard, tmp_path: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    stuck = tmp_path / "stuck"
    other = tmp_path / "other"
    stuck.mkdir()
    other.mkdir()
    enforcer.register(registration(stuck, "a", 5))
    enforcer.register(registration(other, "b"))
    unkillable = start_process(stuck)
    pid = start_process(other)
    real_kill = process._send
    monkeypatch.setattr(process, "_send", lambda victim, *rest: None if victim == unkillable else real_kill(victim, *rest))
    enforcer.fence_now("a")
    arm(enforcer, 0.05, group="b")
    enforcer.fence_now("b")
    started = time.monotonic()
    enforce_until(enforcer, lambda: phase(enforcer, "b") == "held")
    assert time.monotonic() - started < WAIT_LIMIT_S
    assert phase(enforcer, "a") == "fencing"
    assert pid not in service_pids(str(other), UID)


def test_one_empty_scan_does_not_complete_a_fence(enforcer: Guard, data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    scans: list[tuple[int, ...]] = [(), (7,), (), ()]
    monkeypatch.setattr(guard, "kill_once", lambda *_: scans.pop(0))
    enforcer.register(registration(data_dir))
    enforcer.fence_now("g")
    enforce_until(enforcer, lambda: phase(enforcer) == "held")
    assert scans == []


def test_fence_does_not_complete_while_proc_cannot_be_read(enforcer: Guard, data_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    enforcer.register(registration(data_dir))

    def fail(*_: object) -> tuple[int, ...]:
        raise OSError(23, "file table overflow")

    with monkeypatch.context() as broken:
        broken.setattr(guard, "kill_once", fail)
        enforcer.fence_now("g")
        deadline = time.monotonic() + 0.05
        enforce_until(enforcer, lambda: time.monotonic() > deadline)
        assert phase(enforcer) == "fencing"
    enforce_until(enforcer, lambda: phase(enforcer) == "held")


def test_registering_a_group_again_keeps_its_deadline_armed(enforcer: Guard, data_dir: Path) -> None:
    enforcer.register(registration(data_dir))
    arm(enforcer, 5)
    assert enforcer.register(registration(data_dir)) == Done()
    assert enforcer.register(registration(data_dir, budget_s=1)) == Done()
    assert phase(enforcer) == "armed"


def test_directory_of_an_armed_group_cannot_be_registered_for_another(
    enforcer: Guard, store: FakeStore, data_dir: Path, tmp_path: Path
) -> None:
    enforcer.register(registration(data_dir))
    arm(enforcer, 5)
    link = tmp_path / "link"
    link.symlink_to(data_dir)
    assert isinstance(enforcer.register(registration(link, "renamed")), Refused)
    assert enforcer.release(Release("g")) == Done()
    assert enforcer.register(registration(link, "renamed")) == Done()
    assert list(store.groups) == ["renamed"]
    assert isinstance(enforcer.adopt("g"), Refused)


def test_group_is_unregistered_only_in_a_pause_and_its_primary_can_then_be_adopted(
    enforcer: Guard, store: FakeStore, data_dir: Path, start_process: StartProcess
) -> None:
    enforcer.register(registration(data_dir))
    arm(enforcer, 5)
    pid = start_process(data_dir)
    mark_in_production(data_dir, pid)
    assert enforcer.unregister("g") == Refused("not_paused", Refusal.NOT_PAUSED.value)
    enforcer.pause(Pause("g", 1))
    assert [enforcer.unregister("g"), enforcer.unregister("g")] == [Done(), Done()]
    enforce_until(enforcer, lambda: store.pauses == {})
    assert (store.groups, service_pids(str(data_dir), UID)) == ({}, (pid,))
    at = host.read_clocks()
    first_deadline = {"epoch": 1, "boot_ns": at.boot_ns + 5 * 10**9, "raw_ns": at.raw_ns + 5 * 10**9, "nonce": "n"}
    assert enforcer.register(registration(data_dir, "renamed")._replace(**first_deadline)) == Done()


def test_registration_that_cannot_be_saved_is_refused(enforcer: Guard, store: FakeStore, data_dir: Path) -> None:
    store.is_full = True
    assert enforcer.register(registration(data_dir)) == Refused("not_kept", Refusal.NOT_KEPT.value)
    assert enforcer.report().groups == ()


def test_number_of_groups_is_limited(enforcer: Guard, tmp_path: Path) -> None:
    for number in range(MAX_GROUPS):
        assert enforcer.register(registration(tmp_path / str(number), f"g{number}")) == Done()
    assert isinstance(enforcer.register(registration(tmp_path / "more", "more")), Refused)
    assert enforcer.register(registration(tmp_path / "0", "renamed")) == Done()


def test_requests_for_an_unregistered_group_are_refused(enforcer: Guard) -> None:
    unknown = Refused("unknown_group", "this group is not registered")
    replies = [
        enforcer.pause(Pause("g", 1)),
        enforcer.release(Release("g")),
        enforcer.fence_now("g"),
        enforcer.adopt("g"),
        arm(enforcer, 5),
    ]
    assert replies == [unknown] * 5
    assert enforcer.fence_result("g", host.read_clocks()) == Fenced(0, 0)


def test_restarted_watchdog_kills_a_primary_that_has_no_deadline(enforcer: Guard, data_dir: Path, start_process: StartProcess) -> None:
    mark_in_production(data_dir, start_process(data_dir))
    enforcer.restore({"g": Target(str(data_dir), UID, 0.5)}, {}, {})
    enforce_until(enforcer, lambda: not service_pids(str(data_dir), UID))


def test_exit_is_blocked_while_an_armed_service_may_accept_writes(enforcer: Guard, data_dir: Path, start_process: StartProcess) -> None:
    enforcer.register(registration(data_dir))
    assert enforcer.is_idle()
    arm(enforcer, 5, epoch=4)
    assert enforcer.exit_blocker() == ""  # nothing runs
    assert not enforcer.is_idle()
    mark_in_production(data_dir, start_process(data_dir))
    assert enforcer.exit_blocker() == "g may accept writes under the lease of epoch 4"


def test_sleep_time_is_limited_by_polling_and_the_deadline(enforcer: Guard, data_dir: Path) -> None:
    assert enforcer.wait_ns(host.read_clocks()) == NANOSECONDS
    enforcer.register(registration(data_dir))
    assert enforcer.wait_ns(host.read_clocks()) == 0
    enforcer.enforce()
    assert enforcer.wait_ns(host.read_clocks()) <= guard.POLL_INTERVAL_NS
    arm(enforcer, 500)
    assert enforcer.wait_ns(host.read_clocks()) == NANOSECONDS // 8  # a quarter of fence_budget, because sleep timers stop during suspend
    now = host.read_clocks()
    ahead_ns = 500 * NANOSECONDS - NANOSECONDS // 20
    assert enforcer.wait_ns(now._replace(boot_ns=now.boot_ns + ahead_ns, raw_ns=now.raw_ns + ahead_ns)) <= NANOSECONDS // 20
    enforcer.pause(Pause("g", 1))
    assert enforcer.wait_ns(host.read_clocks()) == NANOSECONDS


def test_repeated_fences_do_not_fill_the_log(enforcer: Guard, store: FakeStore, data_dir: Path) -> None:
    enforcer.register(registration(data_dir))
    for _ in range(40):
        enforcer.fence_now("g")
        enforce_until(enforcer, lambda: phase(enforcer) == "held")
    assert len(store.lines) == 12  # the first ten, 16, 32


def test_addresses_are_removed_after_the_kill_in_every_fence(
    enforcer: Guard, store: FakeStore, data_dir: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    pid = start_process(data_dir)
    removals: list[tuple[str, tuple[int, ...]]] = []

    def remove(address: str) -> str:
        removals.append((address, service_pids(str(data_dir), UID)))
        return "192.0.2.100/24 was not taken off eth0: EPERM" if len(removals) < 3 else ""

    monkeypatch.setattr(guard, "remove_address", remove)
    assert enforcer.register(registration(data_dir)._replace(addresses=("192.0.2.100/24",))) == Done()
    assert store.groups["g"].addresses == ("192.0.2.100/24",)
    for number in (1, 2, 3):
        assert enforcer.fence_now("g") is None
        enforce_until(enforcer, lambda number=number: len(removals) == number and phase(enforcer) == "held")  # type: ignore[misc]
    assert removals == [("192.0.2.100/24", ())] * 3
    assert pid not in service_pids(str(data_dir), UID)
    assert len([line for line in store.lines if "EPERM" in line]) == 1  # logged once


def test_address_is_removed_even_if_the_process_cannot_be_killed(
    enforcer: Guard, data_dir: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    pid = start_process(data_dir)
    removed: list[str] = []
    monkeypatch.setattr(guard, "remove_address", lambda address: removed.append(address) or "")
    monkeypatch.setattr(guard, "kill_once", lambda *_: (pid,))
    enforcer.register(registration(data_dir, budget_s=0.1)._replace(addresses=("192.0.2.100/24",)))
    started = time.monotonic()
    assert enforcer.fence_now("g") is None
    enforce_until(enforcer, lambda: removed)
    assert time.monotonic() - started >= 0.1
    assert phase(enforcer) == "fencing"


def test_new_registration_updates_the_addresses(enforcer: Guard, store: FakeStore, data_dir: Path) -> None:
    enforcer.register(registration(data_dir))
    assert enforcer.register(registration(data_dir)._replace(addresses=("2001:db8::64/64",))) == Done()
    assert store.groups["g"].addresses == ("2001:db8::64/64",)


def test_pause_is_saved_before_it_begins_and_deleted_before_it_ends(enforcer: Guard, store: FakeStore, data_dir: Path) -> None:
    enforcer.register(registration(data_dir))
    arm(enforcer, 5)
    store.is_full = True
    assert isinstance(enforcer.pause(Pause("g", 1)), Refused)
    assert phase(enforcer) == "armed"
    store.is_full = False
    assert enforcer.pause(Pause("g", 1)) == Done()
    assert [(name, deadline.epoch) for name, deadline in store.pauses.items()] == [("g", 1)]
    store.is_full = True
    assert enforcer.pause(Pause("g", 1)) == Done()  # each renewal during a pause repeats the request
    assert isinstance(arm(enforcer, 6), Refused)
    assert phase(enforcer) == "paused"
    store.is_full = False
    assert isinstance(arm(enforcer, 0.01), Refused)  # an earlier deadline is refused, so the pause remains, also on disk
    assert list(store.pauses) == ["g"]
    assert isinstance(arm(enforcer, 6), Acknowledged)
    assert store.pauses == {}


@pytest.mark.parametrize("ended_by", ["release", "fence"])
def test_saved_pause_is_deleted_after_a_release_or_a_fence(enforcer: Guard, store: FakeStore, data_dir: Path, ended_by: str) -> None:
    enforcer.register(registration(data_dir))
    arm(enforcer, 5)
    enforcer.pause(Pause("g", 1))
    if ended_by == "release":
        assert enforcer.release(Release("g")) == Done()
    else:
        store.is_full = True
        enforcer.fence_now("g")
        enforce_until(enforcer, lambda: phase(enforcer) == "held")  # a fence does not wait for the disk
        assert list(store.pauses) == ["g"]
        store.is_full = False
    enforce_until(enforcer, lambda: store.pauses == {})


def test_pause_restored_after_a_restart_continues_until_its_epoch_is_armed_again(
    enforcer: Guard, data_dir: Path, start_process: StartProcess
) -> None:
    pid = start_process(data_dir)
    mark_in_production(data_dir, pid)
    now = host.read_clocks()
    enforcer.restore({"g": Target(str(data_dir), UID, 0.5)}, {"g": Deadline(7, now, "n"), "gone": Deadline(1, now, "n")}, {})
    deadline = time.monotonic() + 0.3
    enforce_until(enforcer, lambda: time.monotonic() > deadline)
    assert service_pids(str(data_dir), UID) == (pid,)
    assert phase(enforcer) == "paused"
    assert isinstance(arm(enforcer, 5, epoch=8), Refused)
    assert isinstance(arm(enforcer, 0.1, epoch=7), Acknowledged)
    enforce_until(enforcer, lambda: not service_pids(str(data_dir), UID))


TWO_SECONDS_NS = 2 * NANOSECONDS
TEN_SECONDS_NS = 10 * NANOSECONDS


def objection_after(enforcer: Guard, timeout_ns: int, later_s: float) -> str:
    now = host.read_clocks()
    later_ns = int(later_s * NANOSECONDS)
    return enforcer.keepalive_objection(host.Moment(now.boot_ns + later_ns, now.raw_ns + later_ns), timeout_ns)


def test_keepalives_are_withheld_while_a_fence_exceeds_its_budget(
    enforcer: Guard, data_dir: Path, start_process: StartProcess, monkeypatch: pytest.MonkeyPatch
) -> None:
    enforcer.register(registration(data_dir, budget_s=0.1))
    start_process(data_dir)
    with monkeypatch.context() as stuck:
        stuck.setattr(process, "_send", lambda *_: None)
        started = host.read_clocks()
        enforcer.fence_now("g")
        assert (enforcer.keepalive_objection(started, TEN_SECONDS_NS), enforcer.is_fencing()) == ("", True)
        enforce_until(enforcer, lambda: objection_after(enforcer, TEN_SECONDS_NS, 0) == "fencing of g has exceeded fence_budget")
    enforce_until(enforcer, lambda: phase(enforcer) == "held")
    assert (objection_after(enforcer, TEN_SECONDS_NS, 0), enforcer.is_fencing()) == ("", False)


def test_stalled_data_directory_delays_no_other_group_and_proves_nothing(enforcer, data_dir, tmp_path, start_process, monkeypatch):
    stalled_dir = tmp_path / "stalled"
    stalled_dir.mkdir()
    release = threading.Event()
    read_cached = evidence.read_cached

    def read(path, size):
        assert not path.startswith(str(stalled_dir)) or release.wait(WAIT_LIMIT_S)
        return read_cached(path, size)

    def is_fenced(directory):
        enforcer.enforce()
        return not service_pids(str(directory), UID)

    monkeypatch.setattr(evidence, "read_cached", read)
    enforcer.register(registration(stalled_dir, "stalled"))
    enforcer.register(registration(data_dir))
    assert isinstance(arm(enforcer, 0.01), Acknowledged)
    start_process(data_dir)
    eventually(lambda: is_fenced(data_dir) and phase(enforcer) == "held")
    assert arm(enforcer, 60, group="stalled") == guard._refused(guard.Refusal.NOT_PROVEN)

    start_process(stalled_dir)
    enforcer.fence_now("stalled")
    enforcer.enforce()
    assert phase(enforcer, "stalled") == "fencing"
    release.set()
    eventually(lambda: is_fenced(stalled_dir) and phase(enforcer, "stalled") == "held")
