"""The base of single-process test servers: each has its own directory and log, can be frozen or killed, and leaves nothing behind."""

import shutil
import signal
import subprocess
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from pathlib import Path
from types import TracebackType
from typing import Self

from tests.polling import eventually
from tests.servers.freezing import freeze

STOP_TIMEOUT_S = 15.0
LOG_TAIL_LENGTH = 3000


def wait_for_startup[T](is_ready: Callable[[], T], process: subprocess.Popen[bytes] | None, log_file: Path) -> T:
    """Return the first true result of `is_ready`. Fail with the end of the log as soon as the process exits, or after the time limit.

    `process` is None for a server that a host of the lab runs, which is not a child of this process.
    """

    def poll() -> T:
        assert process is None or process.poll() is None, f"exited with status {process.returncode}"
        return is_ready()

    try:
        return eventually(poll, what="it is ready")
    except AssertionError as error:
        log = log_file.read_text(errors="replace")[-LOG_TAIL_LENGTH:]
        raise AssertionError(f"the server did not start: {error}\n---- {log_file}\n{log}") from None


class OneProcess:
    """Manages a test server's directory and process."""

    def __init__(self, name: str, directory: Path | None = None) -> None:
        self.directory = directory or Path(tempfile.mkdtemp(prefix=f"q-{name}-"))
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        self.kill()
        shutil.rmtree(self.directory, ignore_errors=True)

    @property
    def log_file(self) -> Path:
        return self.directory / "log"

    def run(self, *command: str | Path, user: str | None = None) -> None:
        """Start the process, as `user` if given. Its output goes to the log file."""
        arguments: Sequence[str | Path] = command
        with self.log_file.open("ab") as log:
            self._process = subprocess.Popen(arguments, stdin=subprocess.DEVNULL, stdout=log, stderr=log, user=user)

    def wait_for_startup[T](self, is_ready: Callable[[], T]) -> T:
        return wait_for_startup(is_ready, self._process, self.log_file)

    def freeze(self) -> None:
        """Freeze the process. The kernel still accepts its connections, but it never responds."""
        assert self._process is not None
        freeze(self._process.pid)

    def thaw(self) -> None:
        """Resume the frozen process."""
        assert self._process is not None
        self._process.send_signal(signal.SIGCONT)

    def ask_to_stop(self) -> None:
        """Send SIGTERM without waiting. The process keeps running for its grace period."""
        assert self._process is not None
        self._process.terminate()

    def kill(self) -> None:
        """Send SIGKILL and wait until the process has exited."""
        if self._process is not None:
            with suppress(ProcessLookupError):
                self._process.kill()
            self._process.wait(STOP_TIMEOUT_S)
            self._process = None
