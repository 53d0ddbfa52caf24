"""Tests of the watchdog process: its arguments, its imports, and what does and does not make it exit."""

from __future__ import annotations

import contextlib
import fcntl
import functools
import json
import os
import select
import signal
import subprocess
import sys
import termios
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from agent.watchdog import protocol
from agent.watchdog.process import service_pids
from agent.watchdog.protocol import (
    Adopt,
    Greeting,
    GroupReport,
    Hello,
    Register,
    Suspend,
    UseDevice,
)
from tests.polling import PATIENCE_S, eventually
from tests.servers.watchdog_process import BUDGET_S, ROOT, UID, Running, in_production, sleeper

pytestmark = pytest.mark.slow

DEADLY = ("SIGHUP", "SIGPIPE", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGTSTP", "SIGTTIN", "SIGTTOU")
LARGEST_RESIDENT_KB = 15 * 1024


def refused_again(running: Running, before: int) -> bool:
    return running.log.read_text().count("cannot exit yet") > before


Start = Callable[..., Running]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    with ExitStack() as stack:

        def run(name: str = "state", **options: object) -> Running:
            state = tmp_path / name
            state.mkdir(exist_ok=True)
            return Running(state, stack, **options)

        yield run


@pytest.fixture
def member(tmp_path: Path) -> Iterator[Path]:
    """Return a data directory in which a process works, so that its service cannot be proven not writable."""
    data = tmp_path / "data"
    data.mkdir()
    with subprocess.Popen(["/bin/sleep", "60"], cwd=data) as child:
        yield data
        child.kill()


def call(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "agent", "watchdog", *arguments], capture_output=True, text=True, timeout=240, cwd=ROOT, check=False
    )


@pytest.mark.parametrize(
    "arguments", [[], ["--state-dir"], ["--state-dir="], ["--state-dir", ""], ["--state-dir", "a", "b"], ["--help", "x"], ["x"]]
)
def test_a_wrong_call_is_one_line(arguments: list[str]) -> None:
    done = call(*arguments)
    assert done.returncode == 64
    assert done.stderr.count("\n") == 1
    assert "--help" in done.stderr


def test_help_shows_an_example() -> None:
    done = call("--help")
    assert done.returncode == 0
    assert "example: quorate watchdog --state-dir /" in done.stdout


def test_a_folder_that_is_not_there_is_one_line(tmp_path: Path) -> None:
    done = call(f"--state-dir={tmp_path / 'no'}")
    assert done.returncode == 1
    assert done.stderr == f"quorate watchdog: cannot open the state directory {tmp_path / 'no'}: No such file or directory\n"


def test_the_second_in_a_folder_names_the_first(start: Start) -> None:
    first = start()
    done = call("--state-dir", str(first.state))
    assert done.returncode == 1
    assert done.stderr == f"quorate watchdog: another watchdog (pid {first.process.pid}) is already using {first.state}\n"


def test_it_says_who_it_is_and_is_small(start: Start) -> None:
    running = start()
    greeting = running.ask(Hello())
    assert isinstance(greeting, Greeting)
    assert greeting.pid == running.process.pid
    assert greeting.protocol == protocol.VERSION
    assert all((greeting.memory_locked, greeting.real_time, greeting.oom_protected))
    assert greeting.device == ""
    status = Path(f"/proc/{running.process.pid}/status").read_text()
    resident_kb = int(status.split("VmRSS:")[1].split()[0])
    assert resident_kb <= LARGEST_RESIDENT_KB


def test_it_imports_nothing_but_itself_and_the_standard_library() -> None:
    code = f"""
import sys; sys.path.append({str(ROOT)!r}); sys.argv[1:] = ["watchdog", "--help"]
import agent.__main__; agent.__main__.main()
import json; print(json.dumps(sorted(sys.modules)))
"""
    done = subprocess.run(
        [sys.executable, "-I", "-S", "-c", code],
        capture_output=True,
        text=True,
        check=True,
        timeout=240,
    )
    modules = json.loads(done.stdout.splitlines()[-1])
    ours = {name for name in modules if name.partition(".")[0] in {"agent", "checks", "actions"}}
    assert {name for name in ours if not name.startswith("agent.watchdog")} == {"agent", "agent.__main__"}
    assert not {name.partition(".")[0] for name in modules} - {"agent", "__main__"} - set(sys.stdlib_module_names)
    heavy = {"asyncio", "argparse", "pathlib", "dataclasses", "logging", "subprocess", "threading", "inspect", "urllib"}
    needed_by_ctypes = {"threading"} if sys.version_info >= (3, 14) else set()
    assert heavy & set(modules) <= needed_by_ctypes


def test_signals_that_end_others_do_not_end_it(start: Start) -> None:
    running = start()
    for name in DEADLY:
        running.process.send_signal(getattr(signal, name))
        assert isinstance(running.ask(Hello()), Greeting)


def fences_in_time(running: Running, data: Path, meanwhile: Callable[[], object]) -> None:
    """Arm the watchdog for one second, call `disturb`, and assert that the service is killed after the deadline."""
    data.mkdir(exist_ok=True)
    running.ask(Register("g", str(data), UID, BUDGET_S))
    deadline = time.monotonic() + 1.0
    assert isinstance(running.arm(1.0), protocol.Acknowledged)
    with sleeper(data) as service:
        meanwhile()
        assert service.poll() is None
        assert service.wait(10) == -signal.SIGKILL
    assert 0 <= time.monotonic() - deadline < PATIENCE_S


@pytest.mark.parametrize("name", DEADLY)
def test_it_fences_in_time_after_any_signal(start: Start, tmp_path: Path, name: str) -> None:
    running = start()
    fences_in_time(running, tmp_path / "data", lambda: running.process.send_signal(getattr(signal, name)))


def test_the_loss_of_its_terminal_does_not_end_it(start: Start, tmp_path: Path) -> None:
    """The kernel sends SIGHUP, and every write to the log fails from then on."""
    controller, terminal = os.openpty()

    def take_terminal() -> None:
        os.setsid()
        fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)

    running = start(stdin=terminal, stdout=terminal, stderr=terminal, preexec_fn=take_terminal)
    os.close(terminal)
    fences_in_time(running, tmp_path / "data", lambda: os.close(controller))
    running.process.send_signal(signal.SIGTERM)
    assert running.process.wait(10) == 0


@pytest.mark.parametrize("is_read", [True, False])
def test_a_log_that_takes_no_more_holds_up_no_fence(start: Start, tmp_path: Path, is_read: bool) -> None:
    """The log is a pipe that is either full or has no reader."""
    reading, writing = os.pipe()
    running = start(stdout=writing, stderr=writing)
    if is_read:
        os.set_blocking(writing, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(writing, b"x")
        os.set_blocking(writing, True)  # the watchdog shares this file description, so its writes would now block
    else:
        os.close(reading)
    fences_in_time(running, tmp_path / "data", lambda: running.process.send_signal(signal.SIGTERM))
    assert running.process.wait(10) == 0
    os.close(writing)
    if is_read:
        os.close(reading)


def test_started_without_standard_streams_it_writes_into_no_other_file(start: Start) -> None:
    running = start(preexec_fn=lambda: os.closerange(0, 3))
    assert (running.state / protocol.LOCK_FILE).read_text() == f"{running.process.pid}\n"
    running.process.send_signal(signal.SIGTERM)
    assert running.process.wait(10) == 0
    assert (running.state / protocol.LOCK_FILE).read_text() == f"{running.process.pid}\n"


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT, signal.SIGQUIT])
def test_it_ends_when_asked_and_nothing_is_armed(start: Start, number: signal.Signals) -> None:
    running = start()
    running.process.send_signal(number)
    assert running.process.wait(10) == 0


ASKED_AS_IT_LISTENS = """
import os, signal, sys
from agent.watchdog import folder, watchdog
listen = folder.StateDirectory.listen
def listen_and_be_asked(self):
    os.kill(os.getpid(), signal.SIGTERM)
    return listen(self)
folder.StateDirectory.listen = listen_and_be_asked
sys.exit(watchdog.main(["--state-dir", sys.argv[1]]))
"""


def test_whoever_can_reach_it_can_also_ask_it_to_end(tmp_path: Path) -> None:
    """Regression test: a signal right after the socket was created killed the watchdog, even with groups to guard from an earlier run."""
    done = subprocess.run([sys.executable, "-c", ASKED_AS_IT_LISTENS, tmp_path], check=False, capture_output=True, text=True, timeout=240)
    assert (done.returncode, "exiting on request" in done.stderr) == (0, True), done.stderr


def test_it_refuses_to_end_while_it_is_needed_and_then_does_its_duty(start: Start, member: Path) -> None:
    running = start()
    with running.client:
        running.ask(Register("g", str(member), UID, 0.5))
        child = service_pids(str(member), UID)[0]
        os.kill(child, signal.SIGKILL)
        eventually(lambda: not service_pids(str(member), UID), what="it is dead")
        assert isinstance(running.arm(1.0), protocol.Acknowledged)
    with subprocess.Popen(["/bin/sleep", "60"], cwd=member) as service:
        for _ in range(2):
            refusals = running.log.read_text().count("cannot exit yet")
            running.process.send_signal(signal.SIGTERM)
            eventually(functools.partial(refused_again, running, refusals), what="it logs the refusal")
        assert service.poll() is None
        assert service.wait(10) == -signal.SIGKILL
    assert running.process.wait(10) == 0  # the request stays pending, because a shutdown sends the signal only once
    assert "the lease expired" in running.log.read_text()


def test_a_restarted_one_remembers_its_groups_and_no_deadline(start: Start, tmp_path: Path) -> None:
    first = start()
    first.ask(Register("g", str(tmp_path / "data"), UID, 0.5))
    assert isinstance(first.arm(5), protocol.Acknowledged)
    first.process.kill()
    first.process.wait()
    report = start().ask(Adopt("g"))
    assert isinstance(report, GroupReport)
    assert (report.phase, report.epoch, report.highest_epoch) == ("held", 0, 0)


def test_a_broken_list_of_groups_does_not_keep_it_from_starting(start: Start, tmp_path: Path) -> None:
    (tmp_path / "state").mkdir()
    (tmp_path / "state" / protocol.GROUPS_FILE).write_text("{")
    running = start()
    assert isinstance(running.ask(Hello()), Greeting)
    assert "no service is guarded" in running.log.read_text()


def test_it_ends_when_its_folder_is_gone_and_nothing_is_armed(start: Start, tmp_path: Path) -> None:
    running = start()
    running.ask(Register("g", str(tmp_path / "data"), UID, 0.5))
    assert isinstance(running.arm(1.5), protocol.Acknowledged)
    (tmp_path / "state").rename(tmp_path / "old")
    with pytest.raises(subprocess.TimeoutExpired):
        running.process.wait(1.2)
    assert running.process.wait(10) == 0
    assert "removed or replaced" in running.log.read_text()


def test_a_fault_of_a_turn_does_not_end_it(tmp_path: Path) -> None:
    code = f"""
import sys; sys.path.append({str(ROOT)!r})
from agent.watchdog import guard, watchdog
really, left = guard.Guard.enforce, [3]
def enforce(self):
    if left[0]:
        left[0] -= 1
        raise RuntimeError("a fault of ours")
    really(self)
guard.Guard.enforce = enforce
sys.exit(watchdog.main(["--state-dir", {str(tmp_path)!r}]))
"""
    with subprocess.Popen([sys.executable, "-I", "-S", "-c", code], stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        lines = [process.stderr.readline() for _ in range(4)]
        assert ["a fault of ours" in line for line in lines] == [False, True, True, True]
        process.terminate()
        assert process.wait(10) == 0


def test_a_restarted_one_goes_on_with_a_pause(start: Start, member: Path) -> None:
    first = start()
    child = service_pids(str(member), UID)[0]
    os.kill(child, signal.SIGKILL)
    eventually(lambda: not service_pids(str(member), UID), what="it is dead")
    first.ask(Register("g", str(member), UID, BUDGET_S))
    assert isinstance(first.arm(5), protocol.Acknowledged)
    assert isinstance(first.ask(Suspend("g", 1)), protocol.Done)
    with sleeper(member, "/usr/bin/postgres") as service:
        in_production(member, service.pid)
        first.process.kill()
        first.process.wait()
        second = start()
        report = second.ask(Adopt("g"))
        assert isinstance(report, GroupReport)
        assert (report.phase, report.epoch) == ("paused", 1)
        with pytest.raises(subprocess.TimeoutExpired):
            service.wait(0.5)
        assert isinstance(second.arm(6), protocol.Acknowledged)  # the resume
        second.process.kill()
        second.process.wait()
        start()
        assert service.wait(10) == -signal.SIGKILL  # it was armed when it died, so its successor fences the primary


# ------------------------------------------------------------------ the device that resets the machine


def taken(reading: int) -> bytes:
    """Return what was written to the device since the last read."""
    with contextlib.suppress(BlockingIOError):
        return os.read(reading, 1000)
    return b""


def test_the_device_is_fed_until_a_lease_runs_out_and_again_after_its_fence(start: Start, tmp_path: Path) -> None:
    running = start()
    device = tmp_path / "watchdog"
    os.mkfifo(device)
    reading = os.open(device, os.O_RDONLY | os.O_NONBLOCK)
    data = tmp_path / "data"
    data.mkdir()
    assert isinstance(running.ask(UseDevice(str(device), 1)), protocol.Done)
    greeting = running.ask(Hello())
    assert isinstance(greeting, Greeting)
    assert greeting.device == f"yes, {device} resets the host after 1 s without a keepalive"
    running.ask(Register("g", str(data), UID, BUDGET_S))
    began = time.monotonic()
    assert isinstance(running.arm(1.2), protocol.Acknowledged)
    end = began + 1.2  # the lease ends then or later; the fence and the next keepalive take a few milliseconds
    last_fed = 0.0
    while (now := time.monotonic()) < end:
        is_readable = select.select([reading], [], [], min(0.02, end - now))[0]
        if is_readable and set(taken(reading)) == {0} and time.monotonic() < end:
            last_fed = time.monotonic()
    assert began < last_fed <= end + BUDGET_S - 1.0 + 0.2  # so it would reset before the budget is over
    eventually(lambda: taken(reading), what="the fence succeeded, so it is fed again")
    running.process.send_signal(signal.SIGTERM)
    assert running.process.wait(10) == 0
    assert taken(reading).endswith(b"V")
    os.close(reading)


def test_a_killed_one_leaves_the_device_running_and_its_successor_feeds_it(start: Start, tmp_path: Path) -> None:
    first = start()
    device = tmp_path / "watchdog"
    os.mkfifo(device)
    reading = os.open(device, os.O_RDONLY | os.O_NONBLOCK)
    first.ask(UseDevice(str(device), 4))
    first.process.kill()
    first.process.wait()
    assert b"V" not in taken(reading)
    second = start()
    eventually(lambda: taken(reading), what="it is fed before any agent comes")
    assert isinstance(second.ask(UseDevice("", 0)), protocol.Done)
    assert taken(reading).endswith(b"V")
    os.close(reading)


def test_a_device_that_is_not_there_is_told_and_ends_nothing(start: Start, tmp_path: Path) -> None:
    running = start()
    answer = running.ask(UseDevice(str(tmp_path / "none"), 4))
    assert isinstance(answer, protocol.Refused)
    assert (answer.reason, answer.sentence) == ("device", f"cannot open {tmp_path / 'none'}: No such file or directory")
    report = running.ask(protocol.Status())
    assert isinstance(report, protocol.Report)
    assert report.device == answer.sentence
