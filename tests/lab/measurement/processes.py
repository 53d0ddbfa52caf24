"""The lab's handles for its two helper processes: the observer, which watches the lease and the coordinator, and the client."""

import contextlib
import json
import os
import subprocess
import sys
import threading
import uuid
from collections.abc import Callable, Mapping
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

from tests.lab.measurement.measures import AcknowledgedRow, Holder, Samples, read_ledger, read_samples
from tests.lab.measurement.observer import Plan as ObserverPlan
from tests.lab.measurement.postgres_client import Plan
from tests.lab.network import ROOT, Host, LabFailed, tail

REQUEST_TIMEOUT_S = 2.0
EXIT_TIMEOUT_S = 5.0


def _start(host: Host, module: str, directory: Path, plan: object) -> subprocess.Popen[bytes]:
    directory.mkdir(exist_ok=True)
    (directory / "plan.json").write_text(json.dumps(plan))
    with (directory / "log").open("ab") as log:
        command = [sys.executable, "-m", module, str(directory / "plan.json")]
        environment = {**os.environ, "PYTHONPATH": str(ROOT)}
        return host.popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log, env=environment)


def _stop(process: subprocess.Popen[bytes]) -> int:
    """Stop the process by closing its standard input, and return its exit code."""
    with contextlib.suppress(OSError):
        assert process.stdin is not None
        process.stdin.close()
    try:
        return process.wait(EXIT_TIMEOUT_S)
    except subprocess.TimeoutExpired:
        process.kill()
        return process.wait(EXIT_TIMEOUT_S)
    finally:
        if process.stdout is not None:
            process.stdout.close()


@dataclass(frozen=True)
class TimelineEntry:
    """One event in the timeline of a run."""

    at_ns: int
    text: str


@dataclass
class Observer:
    """Watches the lease and the coordinator from a host that is never partitioned."""

    host: Host
    directory: Path
    coordinator: str
    servers: Mapping[str, str]
    sentinels: bool = False
    holders: list[Holder] = field(default_factory=list)
    sync_set: tuple[str, ...] | None = None
    coordinator_leader: str | None = None
    coordinator_takes_writes: list[tuple[int, bool]] = field(default_factory=list)
    timeline: list[TimelineEntry] = field(default_factory=list)

    def start(self) -> None:
        self._replies: dict[str, dict[str, Any]] = {}
        self._changed = threading.Condition()
        self._process = _start(
            self.host,
            "tests.lab.measurement.observer",
            self.directory,
            asdict(ObserverPlan(self.coordinator, dict(self.servers), self.sentinels)),
        )
        threading.Thread(target=self._read_messages, daemon=True, name="observer reader").start()

    def close(self) -> None:
        if hasattr(self, "_process"):
            _stop(self._process)

    @property
    def holder(self) -> Holder | None:
        """The most recently observed lease holder, or None. It may have released the lease since."""
        return self.holders[-1] if self.holders else None

    def request(
        self, url: str, method: str = "GET", body: str = "", timeout_s: float = REQUEST_TIMEOUT_S, bearer: str = ""
    ) -> tuple[int, str]:
        """Send an HTTP request from the observer's host, and return the status and body. The status is 0 if there was no response."""
        token = uuid.uuid4().hex
        message = {"token": token, "url": url, "method": method, "body": body, "timeout_s": timeout_s, "bearer": bearer}
        assert self._process.stdin is not None
        self._process.stdin.write(json.dumps(message).encode() + b"\n")
        self._process.stdin.flush()
        with self._changed:
            if not self._changed.wait_for(lambda: token in self._replies, timeout_s + EXIT_TIMEOUT_S):
                raise LabFailed(f"the observer does not answer:\n{tail(self.directory / 'log')}")
            reply = self._replies.pop(token)
        return int(reply["status"]), str(reply["text"])

    def _read_messages(self) -> None:
        assert self._process.stdout is not None
        with contextlib.suppress(ValueError):  # the pipe was closed during shutdown
            for line in self._process.stdout:
                self._on_message(json.loads(line))

    def _on_message(self, message: dict[str, Any]) -> None:
        with self._changed:
            if "token" in message:
                self._replies[message["token"]] = message
            elif "lease" in message:
                self._on_lease(message["at_ns"], message["lease"])
            elif "coordinator_leader" in message:
                self.coordinator_leader = message["coordinator_leader"]
                self.timeline.append(TimelineEntry(message["at_ns"], f"the coordinator is led by {self.coordinator_leader}"))
            else:
                accepts_writes = bool(message["coordinator_takes_writes"])
                self.coordinator_takes_writes.append((message["at_ns"], accepts_writes))
                self.timeline.append(
                    TimelineEntry(message["at_ns"], f"the coordinator takes {'writes' if accepts_writes else 'no writes'}")
                )
            self._changed.notify_all()

    def _on_lease(self, at_ns: int, lease: dict[str, Any]) -> None:
        holder = Holder(at_ns, lease["epoch"], lease["holder"], lease["state"])
        previous = self.holder
        self.sync_set = None if lease["sync_set"] is None else tuple(lease["sync_set"])
        if previous is None or (previous.epoch, previous.name, previous.state) != (holder.epoch, holder.name, holder.state):
            self.holders.append(holder)
            self.timeline.append(TimelineEntry(at_ns, f"lease: epoch {holder.epoch}, {holder.state} by {holder.name}: {lease['cause']}"))
        else:
            self.timeline.append(TimelineEntry(at_ns, f"lease: sync set {', '.join(self.sync_set or ()) or 'empty'}"))


@dataclass
class Client:
    """The process that writes and samples."""

    host: Host
    plan: Plan
    module: str = "tests.lab.measurement.postgres_client"

    def start(self) -> None:
        self._process = _start(self.host, self.module, Path(self.plan.folder), asdict(self.plan))

    @property
    def directory(self) -> Path:
        return Path(self.plan.folder)

    def check_running(self) -> None:
        """Raise LabFailed if the process has exited."""
        if self._process.poll() is not None:
            raise LabFailed(f"the client ended:\n{tail(self.directory / 'log')}")

    def stop(self) -> None:
        """Stop the process. Raise LabFailed if it exits with an error."""
        if _stop(self._process) != 0:
            raise LabFailed(f"the client ended badly:\n{tail(self.directory / 'log')}")

    def close(self) -> None:
        if hasattr(self, "_process"):
            _stop(self._process)

    def ledger(self) -> list[AcknowledgedRow]:
        return self._read("ledger", read_ledger, [])

    def samples(self, offset: int = 0) -> Samples:
        """Return the samples that were written after `offset` characters."""
        return self._read("samples", lambda text: read_samples(text[offset:]), Samples({}))

    def samples_size(self) -> int:
        """Return the current size of the samples file."""
        file = self.directory / "samples"
        return file.stat().st_size if file.exists() else 0

    def notes(self) -> list[TimelineEntry]:
        """Return a timeline entry for each change in the result of the writer's attempts."""
        return self._read("notes", _read_notes, [])

    def _read(self, name: str, parse: Callable[[str], Any], default: Any) -> Any:
        file = self.directory / name
        return parse(file.read_text()) if file.exists() else default


def _read_notes(text: str) -> list[TimelineEntry]:
    lines = (json.loads(line) for line in text[: text.rfind("\n") + 1].splitlines())
    return [TimelineEntry(line["at_ns"], f"writer: {line['writer']}") for line in lines]
