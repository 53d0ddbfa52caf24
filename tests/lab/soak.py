"""The soak test: rounds of random faults under a write load. Each round is healed and checked before the next one starts.

The test ends at the first violation: a split brain, a lost acknowledged write, or a group that does not recover by itself. It then saves
the seed, the round as a scenario file, the timeline and all logs. A failure of the lab itself raises LabFailed. Excused rounds, which are
outside quorate's guarantees, are counted separately and only have to recover. Recovery is judged by new connections, because those that
are already open survive a smart shutdown.

A second client records a history of appends and reads on every member, which is checked at the end (client_history/).
"""

import contextlib
import enum
import json
import tempfile
import time
from collections import Counter
from collections.abc import Callable
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any

import yaml

from tests.lab.client_history.checker import Verdict
from tests.lab.client_history.recording import Recording
from tests.lab.faults import injection
from tests.lab.lab import SMALL_DISKS, Lab, ProgressCallback
from tests.lab.measurement import measures
from tests.lab.measurement.polling_connection import now_ns
from tests.lab.measurement.postgres_client import SAMPLE_SQL, WRITE_ACCEPTED
from tests.lab.measurement.processes import TimelineEntry
from tests.lab.measurement.redis_client import SAMPLE
from tests.lab.network import LabFailed
from tests.lab.runner import build_timeline, read_lost_rows
from tests.lab.scenario import UNTIMED_TTL_S, Scenario, parse
from tests.lab.soak_rounds import Round, draw_round
from tests.lab.steps import Fault, Step

TTL_S = 2
BASE_SCENARIO = """
about: The group of a soak.
start: {leader: h1, coordinator_leader: h2}
workload: {every: 20ms, through: leader}
"""
SHORT_LEASE = {"lease": {"ttl": f"{TTL_S}s", "renew": "400ms", "fence_budget": "300ms"}, "vip": "192.0.2.100/24"}
"""The rounds are drawn for this lease, and stretched for the default one."""
REDIS_DEFAULTS = {"save": "3600 1 300 100 60 10000", "repl-diskless-sync-delay": 5}
"""Redis's own values of the settings that the lab otherwise changes."""
MIN_OUTAGE_S = 0.5
"""A shorter gap between acknowledged writes is not an outage, because a single commit can take that long in a loaded lab."""
RECOVERY_TIMEOUT_S = 90.0
MAX_COORDINATOR_OUTAGE_S = 20.0
"""The coordinator normally elects a leader within seconds, and the group cannot recover without it."""
READ_BACK_TIMEOUT_S = 20.0
POLL_INTERVAL_S = 0.5
BLIND_SHARE = 0.2


class Mode(enum.StrEnum):
    """The group's durability. `async` is held to the promises of `sync`, to show that the test can fail."""

    ASYNC = "async"
    SYNC = "sync"
    STRICT = "strict"


DURABILITY = {
    Mode.ASYNC: {"durability": "async", "on_diverged": "rejoin"},
    Mode.SYNC: {},
    Mode.STRICT: {"sync_timeout": "never"},
}


@dataclass
class Report:
    """The result of a soak test. Times are in seconds. `excused` has the figures of the excused rounds."""

    seed: int
    mode: Mode = Mode.SYNC
    short_lease: bool = False
    engine: str = "postgres"
    seconds: float = 0.0
    rounds: int = 0
    faults: dict[str, int] = field(default_factory=dict)
    not_done: dict[str, int] = field(default_factory=dict)
    failovers: int = 0
    outages: int = 0
    outage_s_median: float = 0.0
    outage_s_p95: float = 0.0
    outage_s_max: float = 0.0
    recovery_s_max: float = 0.0
    acknowledged: int = 0
    acknowledged_lost: int = 0
    writable_overlap_s: float = 0.0
    blind_s: float = 0.0
    crashes: int = 0
    excused: dict[str, float] = field(default_factory=dict)
    client_history: Verdict | None = None
    failed: list[str] = field(default_factory=list)
    logs: str = ""

    @property
    def ok(self) -> bool:
        return not self.failed and not self.is_inconclusive

    @property
    def is_inconclusive(self) -> bool:
        """Whether nothing failed, but the client history has too little evidence."""
        return not self.failed and self.client_history is not None and bool(self.client_history.inconclusive)


class _NotRecovered(Exception):
    """The group did not recover in time."""


class Soak:
    """One soak test on one lab."""

    def __init__(self, lab: Lab, report: Report) -> None:
        self._lab = lab
        self._report = report
        self._fault_counts: Counter[str] = Counter()
        self._skipped_steps: Counter[str] = Counter()
        self._known_lost: set[int] = set()
        self._outages: list[float] = []
        self._began_ns = now_ns()
        self._last_round: Round | None = None
        self._recording: Recording | None = None

    def run(self, seconds: float, *, frozen_hosts: bool) -> None:
        """Run rounds until the time is up or a violation is found, and check the client history unless rounds may be excused."""
        if frozen_hosts:
            self._run_rounds(seconds, frozen_hosts=True)
            return
        self._recording = Recording(self._lab)
        with contextlib.closing(self._recording):
            self._recording.start()
            self._run_rounds(seconds, frozen_hosts=False)
            self._recording.client.stop()
        self._check_client_history(self._recording)

    def _check_client_history(self, recording: Recording) -> None:
        report = self._report
        final = self._read_from_primary(lambda: recording.read_final_lists(READ_BACK_TIMEOUT_S))
        verdict = recording.check(final, is_strict=report.mode is Mode.STRICT, began_ns=self._began_ns, duration_s=report.seconds)
        report.client_history = verdict
        for anomaly, count in verdict.findings.items():
            report.failed.append(f"client history: {count} of {anomaly} ({'; '.join(verdict.examples[anomaly])})")

    def _run_rounds(self, seconds: float, *, frozen_hosts: bool) -> None:
        self._began_ns = now_ns()  # the startup does not count
        end_ns = self._began_ns + int(seconds * 1e9)
        while now_ns() < end_ns and self._report.ok:
            if self._recording is not None:
                self._recording.start_local_clients()
            soak_round = draw_round(self._report.seed, self._report.rounds + 1, frozen_hosts=frozen_hosts)
            self._run_round(soak_round if self._report.short_lease else soak_round.stretched(UNTIMED_TTL_S / TTL_S))
            self._report.rounds += 1
            self._update_report()
            self._last_round = soak_round
            if self._recording is not None:
                self._recording.client.check_running()

    def _run_round(self, soak_round: Round) -> None:
        lab = self._lab
        began_ns = now_ns()
        samples_offset = self._lab.client.samples_size()
        lab.note(f"round {soak_round.number}: {soak_round.name}; healed after {soak_round.hold_s:g} s")
        for step in soak_round.steps:
            _sleep_until(lab, began_ns + int(step.at * 1e9))
            self._execute_step(step)
        _sleep_until(lab, began_ns + int(soak_round.hold_s * 1e9))
        healed_ns = now_ns()
        self._execute_step(Step(at=0.0, fault=Fault.HEAL))
        self._fault_counts.update(soak_round.kinds)
        try:
            self._wait_for_recovery(healed_ns)
        except _NotRecovered as error:
            self._report.failed.append(f"round {soak_round.number}: {error}")
        self._check_round(soak_round, began_ns, samples_offset)
        lab.progress(self._format_round(soak_round, began_ns))

    def _execute_step(self, step: Step) -> None:
        """Execute a step. A step that has no target right now is skipped, and noted in the timeline."""
        began_ns = now_ns()
        try:
            sentence = injection.execute(self._lab, step)
        except injection.NoTarget as error:
            self._skipped_steps[step.name] += 1
            sentence = f"not done: {step.name}: {error}"
        self._lab.timeline.append(TimelineEntry(began_ns, f"step: {sentence}"))

    def _wait_for_recovery(self, healed_ns: int) -> None:
        """Wait until the group is healthy and accepts writes. Raise _NotRecovered on timeout."""
        lab = self._lab
        timeout_s = lab.effective_timeout_s(RECOVERY_TIMEOUT_S)
        deadline_ns = healed_ns + int(timeout_s * 1e9)
        while now_ns() < deadline_ns:
            lab.client.check_running()
            if lab.has_recovered(healed_ns) and serves_new_clients(lab):
                self._report.recovery_s_max = max(self._report.recovery_s_max, round((now_ns() - healed_ns) / 1e9, 3))
                return
            time.sleep(POLL_INTERVAL_S)
        coordinator_outage_s = measures.longest_false_s(lab.observer.coordinator_takes_writes, healed_ns, now_ns())
        if coordinator_outage_s > MAX_COORDINATOR_OUTAGE_S:
            raise LabFailed(f"the coordinator was unavailable for {coordinator_outage_s:.0f} s after healing: this machine is too busy")
        raise _NotRecovered(f"the group is not whole {timeout_s:g} s after all was healed")

    def _check_round(self, soak_round: Round, began_ns: int, samples_offset: int) -> None:
        lab = self._lab
        report = self._report
        overlap_s = measures.overlap_s(lab.client.samples(samples_offset))
        ledger = lab.client.ledger()
        lost = self._read_from_primary(lambda: read_lost_rows(lab, ledger, READ_BACK_TIMEOUT_S))
        newly_lost = set(lost or ()) - self._known_lost
        self._known_lost |= newly_lost
        self._outages += measures.gaps_s(ledger, began_ns, now_ns(), MIN_OUTAGE_S)
        report.acknowledged = len(ledger)
        if soak_round.is_excused:
            excused = report.excused
            excused["rounds"] = excused.get("rounds", 0) + 1
            excused["writable_overlap_s"] = round(excused.get("writable_overlap_s", 0.0) + overlap_s, 3)
            excused["acknowledged_lost"] = excused.get("acknowledged_lost", 0) + len(newly_lost)
            return
        report.writable_overlap_s = round(report.writable_overlap_s + overlap_s, 3)
        report.acknowledged_lost += len(newly_lost)
        if overlap_s > 0:
            report.failed.append(f"round {soak_round.number}: two members took writes at once for {overlap_s:.3f} s")
        if newly_lost:
            report.failed.append(
                f"round {soak_round.number}: {len(newly_lost)} acknowledged writes are gone, the first is {min(newly_lost)}"
            )
        if lost is None and report.ok:
            report.failed.append(f"round {soak_round.number}: there is no one primary to read the acknowledged writes from")

    def _read_from_primary[T](self, read: Callable[[], T | None]) -> T | None:
        """Call `read`. If it finds no single primary, for example because a lease expired after healing, retry after recovery."""
        if (result := read()) is not None:
            return result
        with contextlib.suppress(_NotRecovered):
            self._wait_for_recovery(now_ns())
        return read()

    def _update_report(self) -> None:
        lab = self._lab
        report = self._report
        report.seconds = round((now_ns() - self._began_ns) / 1e9, 1)
        report.faults = dict(sorted(self._fault_counts.items()))
        report.not_done = dict(sorted(self._skipped_steps.items()))
        report.failovers = measures.leader_changes(lab.observer.holders)
        report.outages = len(self._outages)
        report.outage_s_median = round(measures.percentile(self._outages, 0.5), 3)
        report.outage_s_p95 = round(measures.percentile(self._outages, 0.95), 3)
        report.outage_s_max = round(measures.percentile(self._outages, 1), 3)
        report.crashes = lab.crashes()

    def _format_round(self, soak_round: Round, began_ns: int) -> str:
        worst_s = measures.outage_s(self._lab.client.ledger(), began_ns, now_ns())
        figures = f"outage {worst_s:.2f} s, overlap {self._report.writable_overlap_s:g}, lost {self._report.acknowledged_lost}"
        return (
            f"round {soak_round.number}, {soak_round.hold_s:g} s: {soak_round.name}: "
            f"{figures}{' (excused)' if soak_round.is_excused else ''}"
        )

    def save_logs(self, logs: Path) -> None:
        """Save everything that is needed to investigate a failure."""
        logs.mkdir(parents=True, exist_ok=True)
        self._lab.save_logs(logs)
        if self._recording is not None:
            self._recording.save(logs)
        timeline = build_timeline(self._lab, self._lab.client.samples(), self._began_ns)
        lines = (f"{entry['at_s']:9.3f}  {entry['what']}\n" for entry in timeline)
        (logs / "timeline.txt").write_text("".join(lines))
        (logs / "last_words.txt").write_text(self._lab.log_tails())
        if self._last_round is not None:
            (logs / "last_round.yaml").write_text(as_scenario(self._last_round, self._report.mode, self._report.engine))
        self._report.logs = str(logs)
        (logs / "report.json").write_text(json.dumps(asdict(self._report), indent=1))


def serves_new_clients(lab: Lab) -> bool:
    """Return whether every member answers a new connection from the client's host, and exactly one of them commits a write on it."""
    if lab.scenario.engine == "redis":
        ask = ("timeout", "5", "redis-cli", "-h")
        codes = [lab.client.host.run((*ask, host.address, "INCR", SAMPLE)).stdout.partition(" ")[0].strip() for host in lab.members()]
        return sum(code.isdigit() for code in codes) == 1 and codes.count("READONLY") == len(codes) - 1
    answers = [host.psql_from(lab.client.host, SAMPLE_SQL) for host in lab.members()]
    return None not in answers and answers.count(WRITE_ACCEPTED.decode()) == 1


def run(
    seconds: float,
    seed: int,
    on_progress: ProgressCallback,
    logs: Path | None,
    *,
    mode: Mode = Mode.SYNC,
    frozen_hosts: bool = False,
    short_lease: bool = False,
    untimed: bool = False,
    coordinator: str | None = None,
    engine: str = "postgres",
) -> Report:
    """Run a soak test and return its report. Raise LabFailed if the lab itself fails.

    The logs are saved in `logs`. If that is None, they are saved only after a failure, in a new directory. `untimed` is for a
    busy machine: it lengthens the lab's waits.
    """
    report = Report(seed, mode, short_lease, engine)
    scenario = soak_scenario(mode, engine, short_lease=short_lease)
    with Lab(scenario, on_progress, coordinator=coordinator, in_memory=True, untimed=untimed) as lab:
        soak = Soak(lab, report)
        try:
            lab.start()
            soak.run(seconds, frozen_hosts=frozen_hosts)
            report.blind_s = round(measures.blind_s(lab.client.samples()), 3)
        except BaseException:
            soak.save_logs(logs or _new_log_directory(seed))
            on_progress(f"kept: {report.logs}")
            raise
        if logs is not None or not report.ok:
            soak.save_logs(logs or _new_log_directory(seed))
        if report.blind_s > BLIND_SHARE * report.seconds:
            raise LabFailed(f"the sampler was blind for {report.blind_s:g} s of {report.seconds:g} s: this machine is too busy for a lab")
    return report


def _new_log_directory(seed: int) -> Path:
    return Path(tempfile.mkdtemp(prefix=f"quorate-soak-{seed}-"))


def _base_scenario(mode: Mode, engine: str, *, short_lease: bool) -> dict[str, Any]:
    tree: dict[str, Any] = yaml.safe_load(BASE_SCENARIO)
    tree["group"] = DURABILITY[mode] | (SHORT_LEASE if short_lease else {})
    return tree | {"engine": engine, "settings": REDIS_DEFAULTS} if engine == "redis" else tree


def soak_scenario(mode: Mode, engine: str = "postgres", *, short_lease: bool = False) -> Scenario:
    """Return the scenario that sets up the soak test's lab. Its steps never run; they make the lab create small disks and cgroups."""
    needed = [{"at": "0s", "fault": "disk_full", "host": "leader", "of": disk.value} for disk in SMALL_DISKS]
    needed.append({"at": "0s", "fault": "memory_hog", "host": "leader", "share": "90%"})
    return parse(yaml.safe_dump(_base_scenario(mode, engine, short_lease=short_lease) | {"steps": needed}), "the soak's own scenario")


def as_scenario(soak_round: Round, mode: Mode, engine: str = "postgres") -> str:
    """Return the round as a scenario file for `python -m tests.lab run`."""
    steps = [
        {key.removesuffix("_"): _to_yaml_value(value) for key, value in step.model_dump(exclude_none=True).items() if value}
        for step in soak_round.steps
    ]
    for step, original in zip(steps, soak_round.steps, strict=True):
        step["at"] = f"{1 + original.at:.2f}s"
        if original.share is not None:
            step["share"] = f"{original.share:.0%}"
        if original.by is not None:
            step["by"] = f"{original.by:+.0f}s"
    tree = _base_scenario(mode, engine, short_lease=True) | {"about": f"Round {soak_round.number} of a soak."}
    tree["steps"] = [*steps, {"at": f"{1 + soak_round.hold_s:.2f}s", "fault": "heal"}]
    tree["until"] = f"{soak_round.hold_s + 20:.2f}s"
    tree["expect"] = {"acknowledged_lost_max": 0, "writable_overlap_s_max": 0, "all_streaming": True}
    return yaml.safe_dump(tree, sort_keys=False)


def _to_yaml_value(value: object) -> object:
    return list(value) if isinstance(value, tuple) else str(value) if isinstance(value, str) else value


def _sleep_until(lab: Lab, at_ns: int) -> None:
    while (remaining_s := (at_ns - now_ns()) / 1e9) > 0:
        lab.client.check_running()
        time.sleep(min(remaining_s, POLL_INTERVAL_S))


def format_report(report: Report) -> str:
    """Format the report as text."""
    lines = [f"{kind:<24}{count:>5}" for kind, count in report.faults.items()]
    figures = {key: value for key, value in asdict(report).items() if key not in {"faults", "client_history", "failed"}}
    if (verdict := report.client_history) is not None:
        figures |= {**verdict.figures, "tolerated": verdict.tolerated}
    lines += [f"{key:<24}{value}" for key, value in figures.items() if value not in ({}, [], "")]
    if verdict is not None and report.is_inconclusive:
        lines.append(f"INCONCLUSIVE: the client history lacks {', '.join(verdict.inconclusive)}")
    return "\n".join([*lines, *(f"FAILED: {sentence}" for sentence in report.failed)])
