"""Tests of the watchdog process: its arguments, its imports, and what does and does not make it exit."""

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
    Pause,
    Register,
    UseDevice,
)
from tests.polling import WAIT_LIMIT_S, eventually
from tests.servers.watchdog_process import BUDGET_S, ROOT, UID, WatchdogProcess, mark_as_primary, sleeper

pytestmark = pytest.mark.slow

TERMINATING_SIGNALS = ("SIGHUP", "SIGPIPE", "SIGUSR1", "SIGUSR2", "SIGALRM", "SIGVTALRM", "SIGPROF", "SIGTSTP", "SIGTTIN", "SIGTTOU")
MAX_ALLOCATED_KB = 8500
"""The budget of 15 MB, without the 6 to 8 MB of the interpreter's code, which depend on its build and are shared with the agent."""


def has_refused_again(watchdog: WatchdogProcess, before: int) -> bool:
    return watchdog.log.read_text().count("cannot exit yet") > before


Start = Callable[..., WatchdogProcess]


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    with ExitStack() as stack:

        def run(name: str = "state", **options: object) -> WatchdogProcess:
            state_dir = tmp_path / name
            state_dir.mkdir(exist_ok=True)
            return WatchdogProcess(state_dir, stack, **options)

        yield run


@pytest.fixture
def busy_data_dir(tmp_path: Path) -> Iterator[Path]:
    """Return a data directory in which a process works, so that its service cannot be proven not writable."""
    data_dir = tmp_path / "data"
    data_dir.mkdir()
    with subprocess.Popen(["/bin/sleep", "60"], cwd=data_dir) as child:
        yield data_dir
        child.kill()


def run_watchdog(*arguments: str) -> subprocess.CompletedProcess[str]:
    return subprocess.run(
        [sys.executable, "-m", "agent", "watchdog", *arguments], capture_output=True, text=True, timeout=240, cwd=ROOT, check=False
    )


@pytest.mark.parametrize(
    "arguments", [[], ["--state-dir"], ["--state-dir="], ["--state-dir", ""], ["--state-dir", "a", "b"], ["--help", "x"], ["x"]]
)
def test_invalid_arguments_give_a_one_line_error(arguments: list[str]) -> None:
    result = run_watchdog(*arguments)
    assert result.returncode == 64
    assert result.stderr.count("\n") == 1
    assert "--help" in result.stderr


def test_help_shows_an_example() -> None:
    result = run_watchdog("--help")
    assert result.returncode == 0
    assert "example: quorate watchdog --state-dir /" in result.stdout


def test_missing_state_directory_gives_a_one_line_error(tmp_path: Path) -> None:
    result = run_watchdog(f"--state-dir={tmp_path / 'no'}")
    assert result.returncode == 1
    assert result.stderr == f"quorate watchdog: cannot open the state directory {tmp_path / 'no'}: No such file or directory\n"


def test_second_watchdog_in_a_directory_exits_with_the_pid_of_the_first(start: Start) -> None:
    first = start()
    result = run_watchdog("--state-dir", str(first.state))
    assert result.returncode == 1
    assert result.stderr == f"quorate watchdog: another watchdog (pid {first.process.pid}) is already using {first.state}\n"


def test_watchdog_greets_with_its_identity_and_uses_little_memory(start: Start) -> None:
    watchdog = start()
    greeting = watchdog.ask(Hello())
    assert isinstance(greeting, Greeting)
    assert greeting.pid == watchdog.process.pid
    assert greeting.protocol == protocol.VERSION
    assert all((greeting.memory_locked, greeting.real_time, greeting.oom_protected))
    assert greeting.device == ""
    status = Path(f"/proc/{watchdog.process.pid}/status").read_text()
    allocated_kb = int(status.split("RssAnon:")[1].split()[0])
    assert allocated_kb <= MAX_ALLOCATED_KB


def test_watchdog_imports_only_its_own_package_and_the_standard_library() -> None:
    code = f"""
import sys; sys.path.append({str(ROOT)!r}); sys.argv[1:] = ["watchdog", "--help"]
import agent.__main__; agent.__main__.main()
import json; print(json.dumps(sorted(sys.modules)))
"""
    result = subprocess.run(
        [sys.executable, "-I", "-S", "-c", code],
        capture_output=True,
        text=True,
        check=True,
        timeout=240,
    )
    modules = json.loads(result.stdout.splitlines()[-1])
    ours = {name for name in modules if name.partition(".")[0] in {"agent", "checks", "actions"}}
    assert {name for name in ours if not name.startswith("agent.watchdog")} == {"agent", "agent.__main__"}
    assert not {name.partition(".")[0] for name in modules} - {"agent", "__main__"} - set(sys.stdlib_module_names)
    heavy = {"asyncio", "argparse", "pathlib", "dataclasses", "logging", "subprocess", "threading", "inspect", "urllib"}
    needed_by_ctypes = {"threading"}
    assert heavy & set(modules) <= needed_by_ctypes


def test_watchdog_survives_signals_that_normally_end_or_stop_a_process(start: Start) -> None:
    watchdog = start()
    for name in TERMINATING_SIGNALS:
        watchdog.process.send_signal(getattr(signal, name))
        assert isinstance(watchdog.ask(Hello()), Greeting)


def assert_fences_in_time(watchdog: WatchdogProcess, data_dir: Path, disturb: Callable[[], object]) -> None:
    """Arm the watchdog for one second, call `disturb`, and assert that the service is killed after the deadline."""
    data_dir.mkdir(exist_ok=True)
    watchdog.ask(Register("g", str(data_dir), UID, BUDGET_S))
    deadline = time.monotonic() + 1.0
    assert isinstance(watchdog.arm(1.0), protocol.Acknowledged)
    with sleeper(data_dir) as service:
        disturb()
        assert service.poll() is None
        assert service.wait(10) == -signal.SIGKILL
    assert 0 <= time.monotonic() - deadline < WAIT_LIMIT_S


def test_watchdog_imports_nothing_after_its_start(start, tmp_path):
    """The disk may hang then, or an upgrade may have replaced Python. The standard library has lazy imports too."""
    watchdog = start(flags=("-X", "importtime"))
    assert isinstance(watchdog.ask(Hello()), Greeting)
    assert_fences_in_time(watchdog, tmp_path / "data", lambda: watchdog.process.send_signal(signal.SIGHUP))
    watchdog.process.terminate()
    assert watchdog.process.wait(WAIT_LIMIT_S) == 0
    before, after = watchdog.log.read_text().split("started in ")
    assert "import time:" in before
    assert "import time:" not in after


@pytest.mark.parametrize("name", TERMINATING_SIGNALS)
@pytest.mark.extended
@pytest.mark.smoke
def test_watchdog_fences_in_time_after_any_signal(start: Start, tmp_path: Path, name: str) -> None:
    watchdog = start()
    assert_fences_in_time(watchdog, tmp_path / "data", lambda: watchdog.process.send_signal(getattr(signal, name)))


@pytest.mark.extended
@pytest.mark.smoke
def test_watchdog_survives_the_loss_of_its_controlling_terminal(start: Start, tmp_path: Path) -> None:
    """The kernel sends SIGHUP, and every write to the log fails from then on."""
    controller, terminal = os.openpty()

    def acquire_terminal() -> None:
        os.setsid()
        fcntl.ioctl(terminal, termios.TIOCSCTTY, 0)

    watchdog = start(stdin=terminal, stdout=terminal, stderr=terminal, preexec_fn=acquire_terminal)
    os.close(terminal)
    assert_fences_in_time(watchdog, tmp_path / "data", lambda: os.close(controller))
    watchdog.process.send_signal(signal.SIGTERM)
    assert watchdog.process.wait(10) == 0


@pytest.mark.parametrize("has_reader", [True, False])
@pytest.mark.extended
@pytest.mark.smoke
def test_blocked_log_does_not_delay_a_fence(start: Start, tmp_path: Path, has_reader: bool) -> None:
    """The log is a pipe that is either full or has no reader."""
    read_fd, write_fd = os.pipe()
    watchdog = start(stdout=write_fd, stderr=write_fd)
    if has_reader:
        os.set_blocking(write_fd, False)
        with contextlib.suppress(BlockingIOError):
            while True:
                os.write(write_fd, b"x")
        os.set_blocking(write_fd, True)  # the watchdog shares this file description, so its writes would now block
    else:
        os.close(read_fd)
    assert_fences_in_time(watchdog, tmp_path / "data", lambda: watchdog.process.send_signal(signal.SIGTERM))
    assert watchdog.process.wait(10) == 0
    os.close(write_fd)
    if has_reader:
        os.close(read_fd)


def test_watchdog_without_standard_streams_does_not_log_into_another_file(start: Start) -> None:
    watchdog = start(preexec_fn=lambda: os.closerange(0, 3))
    assert (watchdog.state / protocol.LOCK_FILE).read_text() == f"{watchdog.process.pid}\n"
    watchdog.process.send_signal(signal.SIGTERM)
    assert watchdog.process.wait(10) == 0
    assert (watchdog.state / protocol.LOCK_FILE).read_text() == f"{watchdog.process.pid}\n"


@pytest.mark.parametrize("signal_number", [signal.SIGTERM, signal.SIGINT, signal.SIGQUIT])
def test_watchdog_exits_on_a_signal_if_nothing_is_armed(start: Start, signal_number: signal.Signals) -> None:
    watchdog = start()
    watchdog.process.send_signal(signal_number)
    assert watchdog.process.wait(10) == 0


SIGTERM_AT_LISTEN_SCRIPT = """
import os, signal, sys
from agent.watchdog import state_directory, watchdog
listen = state_directory.StateDirectory.listen
def listen_after_sigterm(self):
    os.kill(os.getpid(), signal.SIGTERM)
    return listen(self)
state_directory.StateDirectory.listen = listen_after_sigterm
sys.exit(watchdog.main(["--state-dir", sys.argv[1]]))
"""


def test_exit_signal_is_handled_as_soon_as_the_socket_listens(tmp_path: Path) -> None:
    """Regression test: a signal right after the socket was created killed the watchdog, even with groups to guard from an earlier run."""
    result = subprocess.run(
        [sys.executable, "-c", SIGTERM_AT_LISTEN_SCRIPT, tmp_path], check=False, capture_output=True, text=True, timeout=240
    )
    assert (result.returncode, "exiting on request" in result.stderr) == (0, True), result.stderr


@pytest.mark.extended
@pytest.mark.smoke
def test_watchdog_defers_its_exit_until_it_has_fenced_an_armed_service(start: Start, busy_data_dir: Path) -> None:
    watchdog = start()
    with watchdog.client:
        watchdog.ask(Register("g", str(busy_data_dir), UID, 0.5))
        child = service_pids(str(busy_data_dir), UID)[0]
        os.kill(child, signal.SIGKILL)
        eventually(lambda: not service_pids(str(busy_data_dir), UID), what="it is dead")
        assert isinstance(watchdog.arm(1.0), protocol.Acknowledged)
    with subprocess.Popen(["/bin/sleep", "60"], cwd=busy_data_dir) as service:
        for _ in range(2):
            refusals = watchdog.log.read_text().count("cannot exit yet")
            watchdog.process.send_signal(signal.SIGTERM)
            eventually(functools.partial(has_refused_again, watchdog, refusals), what="it logs the refusal")
        assert service.poll() is None
        assert service.wait(10) == -signal.SIGKILL
    assert watchdog.process.wait(10) == 0  # the request stays pending, because a shutdown sends the signal only once
    assert "the lease expired" in watchdog.log.read_text()


@pytest.mark.parametrize(("is_released", "expected"), [(False, ("armed", 1)), (True, ("held", 0))])
def test_restarted_watchdog_continues_a_deadline_unless_it_was_released(
    start: Start, tmp_path: Path, is_released: bool, expected: tuple[str, int]
) -> None:
    first = start()
    first.ask(Register("g", str(tmp_path / "data"), UID, 0.5))
    assert isinstance(first.arm(300), protocol.Acknowledged)
    if is_released:
        assert first.ask(protocol.Release("g")) == protocol.Done()
    first.process.kill()
    first.process.wait()
    report = start().ask(Adopt("g"))
    assert isinstance(report, GroupReport)
    assert (report.phase, report.epoch) == expected


def test_corrupt_groups_file_does_not_prevent_the_start(start: Start, tmp_path: Path) -> None:
    (tmp_path / "state").mkdir()
    (tmp_path / "state" / protocol.GROUPS_FILE).write_text("{")
    watchdog = start()
    assert isinstance(watchdog.ask(Hello()), Greeting)
    assert "no service is guarded" in watchdog.log.read_text()


@pytest.mark.extended
@pytest.mark.smoke
def test_watchdog_exits_when_its_directory_is_gone_and_nothing_is_armed(start: Start, tmp_path: Path) -> None:
    watchdog = start()
    watchdog.ask(Register("g", str(tmp_path / "data"), UID, 0.5))
    assert isinstance(watchdog.arm(1.5), protocol.Acknowledged)
    (tmp_path / "state").rename(tmp_path / "old")
    with pytest.raises(subprocess.TimeoutExpired):
        watchdog.process.wait(1.2)
    assert watchdog.process.wait(10) == 0
    assert "removed or replaced" in watchdog.log.read_text()


def test_exception_in_an_iteration_does_not_end_the_watchdog(tmp_path: Path) -> None:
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


@pytest.mark.extended
@pytest.mark.smoke
def test_restarted_watchdog_continues_a_pause(start: Start, busy_data_dir: Path) -> None:
    first = start()
    child = service_pids(str(busy_data_dir), UID)[0]
    os.kill(child, signal.SIGKILL)
    eventually(lambda: not service_pids(str(busy_data_dir), UID), what="it is dead")
    first.ask(Register("g", str(busy_data_dir), UID, BUDGET_S))
    assert isinstance(first.arm(5), protocol.Acknowledged)
    assert isinstance(first.ask(Pause("g", 1)), protocol.Done)
    with sleeper(busy_data_dir, "/usr/bin/postgres") as service:
        mark_as_primary(busy_data_dir, service.pid)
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


def read_keepalives(read_fd: int) -> bytes:
    """Return what was written to the device since the last read."""
    with contextlib.suppress(BlockingIOError):
        return os.read(read_fd, 1000)
    return b""


@pytest.mark.extended
@pytest.mark.smoke
def test_keepalives_stop_before_a_lease_expires_and_resume_after_the_fence(start: Start, tmp_path: Path) -> None:
    watchdog = start()
    device = tmp_path / "watchdog"
    os.mkfifo(device)
    read_fd = os.open(device, os.O_RDONLY | os.O_NONBLOCK)
    data_dir = tmp_path / "data"
    data_dir.mkdir()
    assert isinstance(watchdog.ask(UseDevice(str(device), 1)), protocol.Done)
    greeting = watchdog.ask(Hello())
    assert isinstance(greeting, Greeting)
    assert greeting.device == f"yes, {device} resets the host after 1 s without a keepalive"
    watchdog.ask(Register("g", str(data_dir), UID, BUDGET_S))
    started = time.monotonic()
    assert isinstance(watchdog.arm(1.2), protocol.Acknowledged)
    end = started + 1.2  # the lease ends then or later; the fence and the next keepalive take a few milliseconds
    last_keepalive = 0.0
    while (now := time.monotonic()) < end:
        is_readable = select.select([read_fd], [], [], min(0.02, end - now))[0]
        if is_readable and set(read_keepalives(read_fd)) == {0} and time.monotonic() < end:
            last_keepalive = time.monotonic()
    assert started < last_keepalive <= end + BUDGET_S - 1.0 + 0.2  # so it would reset before the budget is over
    eventually(lambda: read_keepalives(read_fd), what="the fence succeeded, so it is fed again")
    watchdog.process.send_signal(signal.SIGTERM)
    assert watchdog.process.wait(10) == 0
    assert read_keepalives(read_fd).endswith(b"V")
    os.close(read_fd)


def test_killed_watchdog_leaves_the_device_armed_and_its_successor_sends_keepalives(start: Start, tmp_path: Path) -> None:
    first = start()
    device = tmp_path / "watchdog"
    os.mkfifo(device)
    read_fd = os.open(device, os.O_RDONLY | os.O_NONBLOCK)
    first.ask(UseDevice(str(device), 4))
    first.process.kill()
    first.process.wait()
    assert b"V" not in read_keepalives(read_fd)
    second = start()
    eventually(lambda: read_keepalives(read_fd), what="it is fed before any agent comes")
    assert isinstance(second.ask(UseDevice("", 0)), protocol.Done)
    assert read_keepalives(read_fd).endswith(b"V")
    os.close(read_fd)


def test_missing_device_is_reported_and_the_watchdog_keeps_running(start: Start, tmp_path: Path) -> None:
    watchdog = start()
    reply = watchdog.ask(UseDevice(str(tmp_path / "none"), 4))
    assert isinstance(reply, protocol.Refused)
    assert (reply.reason, reply.sentence) == ("device", f"cannot open {tmp_path / 'none'}: No such file or directory")
    report = watchdog.ask(protocol.Status())
    assert isinstance(report, protocol.Report)
    assert report.device == reply.sentence
