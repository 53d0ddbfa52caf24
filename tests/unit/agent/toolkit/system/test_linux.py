"""The fallbacks of toolkit/system/linux.py and watchdog/linux.py, on a Python from which the calls are removed."""

import errno
import os
import signal
import subprocess
from collections.abc import Callable

import pytest

from agent.toolkit.system.linux import memory_file, pidfd_open
from agent.watchdog import linux


@pytest.fixture(autouse=True)
def old_python(monkeypatch: pytest.MonkeyPatch) -> None:
    for module, name in ((os, "memfd_create"), (os, "pidfd_open"), (os, "RWF_NOWAIT"), (signal, "pidfd_send_signal")):
        monkeypatch.delattr(module, name, raising=False)


@pytest.mark.parametrize("open_pidfd", [pidfd_open, linux.pidfd_open])
def test_a_process_is_killed_through_its_pidfd(open_pidfd: Callable[[int], int]) -> None:
    with subprocess.Popen(["/bin/sleep", "60"]) as process, os.fdopen(open_pidfd(process.pid), "rb") as pidfd:
        linux.pidfd_send_signal(pidfd.fileno(), signal.SIGKILL)
        assert (process.wait(), os.get_inheritable(pidfd.fileno())) == (-signal.SIGKILL, False)
        with pytest.raises(ProcessLookupError):
            linux.pidfd_send_signal(pidfd.fileno(), signal.SIGKILL)
    with pytest.raises(ProcessLookupError):
        open_pidfd(process.pid)


def test_a_memory_file_is_not_inherited() -> None:
    with os.fdopen(memory_file("test"), "wb", buffering=0) as file:
        file.write(b"abc")
        assert (os.pread(file.fileno(), 9, 0), os.get_inheritable(file.fileno())) == (b"abc", False)


def test_nonblocking_read_of_a_cached_file_starts_at_offset_0() -> None:
    buffer = bytearray(7)
    with open(__file__, "rb") as file:  # noqa: PTH123 - reads its own source
        expected = file.read(7)
        try:
            assert (linux.read_without_waiting(file.fileno(), buffer), buffer) == (7, expected)
        except OSError as error:
            if error.errno != errno.EOPNOTSUPP:  # tmpfs and overlayfs
                raise
    with pytest.raises(OSError, match="Bad file descriptor"):
        linux.read_without_waiting(-1, buffer)
