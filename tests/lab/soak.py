"""The soak test: rounds of random faults under a write load. Each round is healed and checked before the next one starts.

The test ends at the first violation: a split brain, a lost acknowledged write, or a group that does not recover by itself. It then saves
the seed, the round as a scenario file, the timeline and all logs. A failure of the lab itself raises LabFailed. Excused rounds, which are
outside quorate's guarantees, are counted separately and only have to recover.
"""

from __future__ import annotations

import contextlib
import json
import tempfile
import time
from collections import Counter
from dataclasses import asdict, dataclass, field
from pathlib import Path

import yaml

from tests.lab import faults, measures
from tests.lab.drawing import Round, draw
from tests.lab.lab import Lab, Say
from tests.lab.network import LabFailed
from tests.lab.running import lost_of, timeline_of
from tests.lab.scenario import Scenario, parse
from tests.lab.steps import Disk, Fault, Step
from tests.lab.watching import Said
from tests.lab.wire import now_ns

GROUP = """
about: The group of a soak.
start: {leader: h1, consul_leader: h2}
group: {durability: sync, lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24}
workload: {every: 20ms, through: leader}
"""
OUTAGE_S = 0.5
"""A shorter gap between acknowledged writes is not an outage, because a single commit can take that long in a loaded lab."""
RECOVERY_S = 90.0
CONSUL_S = 20.0
"""Consul normally elects a leader within seconds, and the group cannot recover without it."""
READ_BACK_S = 20.0
PAUSE_S = 0.5
BLIND_SHARE = 0.2


@dataclass
class Report:
    """The result of a soak test. Times are in seconds. `excused` has the figures of the excused rounds."""

    seed: int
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
    failed: list[str] = field(default_factory=list)
    logs: str = ""

    @property
    def ok(self) -> bool:
        return not self.failed


class _NotRecovered(Exception):
    """The group did not recover in time."""


class Soak:
    """One soak test on one lab."""

    def __init__(self, lab: Lab, report: Report) -> None:
        self._lab = lab
        self._report = report
        self._kinds: Counter[str] = Counter()
        self._not_done: Counter[str] = Counter()
        self._known_lost: set[int] = set()
        self._outages: list[float] = []
        self._began_ns = now_ns()
        self._last: Round | None = None

    def run(self, seconds: float, *, frozen_hosts: bool) -> None:
        """Run rounds until the time is up or a violation is found."""
        end_ns = self._began_ns + int(seconds * 1e9)
        while now_ns() < end_ns and self._report.ok:
            drawn = draw(self._report.seed, self._report.rounds + 1, frozen_hosts=frozen_hosts)
            self._round(drawn)
            self._report.rounds += 1
            self._sum_up()
            self._last = drawn

    def _round(self, drawn: Round) -> None:
        lab = self._lab
        began_ns = now_ns()
        mark = self._lab.client.mark()
        lab.note(f"round {drawn.number}: {drawn.name}; healed after {drawn.hold_s:g} s")
        for step in drawn.steps:
            _sleep_until(lab, began_ns + int(step.at * 1e9))
            self._do(step)
        _sleep_until(lab, began_ns + int(drawn.hold_s * 1e9))
        healed_ns = now_ns()
        self._do(Step(at=0.0, fault=Fault.HEAL))
        self._kinds.update(drawn.kinds)
        try:
            self._recover(healed_ns)
        except _NotRecovered as error:
            self._report.failed.append(f"round {drawn.number}: {error}")
        self._judge(drawn, began_ns, mark)
        lab.progress(self._line(drawn, began_ns))

    def _do(self, step: Step) -> None:
        """Execute a step. A step that has no target right now is skipped, and noted in the timeline."""
        began_ns = now_ns()
        try:
            sentence = faults.do(self._lab, step)
        except faults.CannotBeDone as error:
            self._not_done[step.name] += 1
            sentence = f"not done: {step.name}: {error}"
        self._lab.said.append(Said(began_ns, f"step: {sentence}"))

    def _recover(self, healed_ns: int) -> None:
        """Wait until the group is healthy and accepts writes. Raise _NotRecovered on timeout."""
        lab = self._lab
        deadline_ns = healed_ns + int(RECOVERY_S * 1e9)
        while now_ns() < deadline_ns:
            lab.client.check()
            if lab.is_whole_again(healed_ns):
                self._report.recovery_s_max = max(self._report.recovery_s_max, round((now_ns() - healed_ns) / 1e9, 3))
                return
            time.sleep(PAUSE_S)
        without_s = measures.longest_without_s(lab.observer.consul_takes_writes, healed_ns, now_ns())
        if without_s > CONSUL_S:
            raise LabFailed(f"Consul took no writes for {without_s:.0f} s after all was healed: this machine is too busy for a lab")
        raise _NotRecovered(f"the group is not whole {RECOVERY_S:g} s after all was healed")

    def _judge(self, drawn: Round, began_ns: int, mark: int) -> None:
        lab = self._lab
        report = self._report
        overlap_s = measures.overlap_s(lab.client.samples(mark))
        ledger = lab.client.ledger()
        lost = self._lost_of(ledger)
        fresh = set(lost or ()) - self._known_lost
        self._known_lost |= fresh
        self._outages += measures.gaps_s(ledger, began_ns, now_ns(), OUTAGE_S)
        report.acknowledged = len(ledger)
        if drawn.is_excused:
            excused = report.excused
            excused["rounds"] = excused.get("rounds", 0) + 1
            excused["writable_overlap_s"] = round(excused.get("writable_overlap_s", 0.0) + overlap_s, 3)
            excused["acknowledged_lost"] = excused.get("acknowledged_lost", 0) + len(fresh)
            return
        report.writable_overlap_s = round(report.writable_overlap_s + overlap_s, 3)
        report.acknowledged_lost += len(fresh)
        if overlap_s > 0:
            report.failed.append(f"round {drawn.number}: two members took writes at once for {overlap_s:.3f} s")
        if fresh:
            report.failed.append(f"round {drawn.number}: {len(fresh)} acknowledged writes are gone, the first is {min(fresh)}")
        if lost is None and report.ok:
            report.failed.append(f"round {drawn.number}: there is no one primary to read the acknowledged writes from")

    def _lost_of(self, ledger: list[measures.Acknowledged]) -> list[int] | None:
        """Return the lost rows. If there is no single primary, for example because a lease expired after healing, wait for recovery."""
        lost = lost_of(self._lab, ledger, READ_BACK_S)
        if lost is not None:
            return lost
        with contextlib.suppress(_NotRecovered):
            self._recover(now_ns())
        return lost_of(self._lab, ledger, READ_BACK_S)

    def _sum_up(self) -> None:
        lab = self._lab
        report = self._report
        report.seconds = round((now_ns() - self._began_ns) / 1e9, 1)
        report.faults = dict(sorted(self._kinds.items()))
        report.not_done = dict(sorted(self._not_done.items()))
        report.failovers = measures.leader_changes(lab.observer.holders)
        report.outages = len(self._outages)
        report.outage_s_median = round(measures.rank(self._outages, 0.5), 3)
        report.outage_s_p95 = round(measures.rank(self._outages, 0.95), 3)
        report.outage_s_max = round(measures.rank(self._outages, 1), 3)
        report.crashes = lab.crashes()

    def _line(self, drawn: Round, began_ns: int) -> str:
        worst_s = measures.outage_s(self._lab.client.ledger(), began_ns, now_ns())
        figures = f"outage {worst_s:.2f} s, overlap {self._report.writable_overlap_s:g}, lost {self._report.acknowledged_lost}"
        return f"round {drawn.number}, {drawn.hold_s:g} s: {drawn.name}: {figures}{' (excused)' if drawn.is_excused else ''}"

    def keep(self, logs: Path) -> None:
        """Save everything that is needed to investigate a failure."""
        logs.mkdir(parents=True, exist_ok=True)
        self._lab.save_logs(logs)
        timeline = timeline_of(self._lab, self._lab.client.samples(), self._began_ns)
        lines = (f"{entry['at_s']:9.3f}  {entry['what']}\n" for entry in timeline)
        (logs / "timeline.txt").write_text("".join(lines), encoding="utf-8")
        (logs / "last_words.txt").write_text(self._lab.last_words(), encoding="utf-8")
        if self._last is not None:
            (logs / "last_round.yaml").write_text(as_scenario(self._last), encoding="utf-8")
        self._report.logs = str(logs)
        (logs / "report.json").write_text(json.dumps(asdict(self._report), indent=1), encoding="utf-8")


def run(seconds: float, seed: int, say: Say, logs: Path | None, *, frozen_hosts: bool = False) -> Report:
    """Run a soak test and return its report. Raise LabFailed if the lab itself fails.

    The logs are saved in `logs`. If that is None, they are saved only after a failure, in a new directory.
    """
    report = Report(seed)
    with Lab(group_of_a_soak(), say, in_memory=True) as lab:
        soak = Soak(lab, report)
        try:
            lab.start()
            soak.run(seconds, frozen_hosts=frozen_hosts)
            report.blind_s = round(measures.blind_s(lab.client.samples()), 3)
        except BaseException:
            soak.keep(logs or _fresh_folder(seed))
            say(f"kept: {report.logs}")
            raise
        if logs is not None or not report.ok:
            soak.keep(logs or _fresh_folder(seed))
        if report.blind_s > BLIND_SHARE * report.seconds:
            raise LabFailed(f"the sampler was blind for {report.blind_s:g} s of {report.seconds:g} s: this machine is too busy for a lab")
    return report


def _fresh_folder(seed: int) -> Path:
    return Path(tempfile.mkdtemp(prefix=f"quorate-soak-{seed}-"))


def group_of_a_soak() -> Scenario:
    """Return a scenario whose lab supports every random fault. Its steps never run; they only request small disks and cgroups."""
    needed = [f"{{at: 0s, fault: disk_full, host: leader, of: {disk.value}}}" for disk in Disk]
    needed.append("{at: 0s, fault: memory_hog, host: leader, share: 90%}")
    return parse(f"{GROUP}steps: [{', '.join(needed)}]\n", "the soak's own scenario")


def as_scenario(drawn: Round) -> str:
    """Return the round as a scenario file for `python -m tests.lab run`."""
    steps = [
        {key.removesuffix("_"): _plain(value) for key, value in step.model_dump(exclude_none=True).items() if value} for step in drawn.steps
    ]
    for step, given in zip(steps, drawn.steps, strict=True):
        step["at"] = f"{1 + given.at:.2f}s"
        if given.share is not None:
            step["share"] = f"{given.share:.0%}"
        if given.by is not None:
            step["by"] = f"{given.by:+.0f}s"
    tree = yaml.safe_load(GROUP) | {"about": f"Round {drawn.number} of a soak."}
    tree["steps"] = [*steps, {"at": f"{1 + drawn.hold_s:.2f}s", "fault": "heal"}]
    tree["until"] = f"{drawn.hold_s + 20:.2f}s"
    tree["expect"] = {"acknowledged_lost_max": 0, "writable_overlap_s_max": 0, "all_streaming": True}
    return yaml.safe_dump(tree, sort_keys=False)


def _plain(value: object) -> object:
    return list(value) if isinstance(value, tuple) else str(value) if isinstance(value, str) else value


def _sleep_until(lab: Lab, at_ns: int) -> None:
    while (left_s := (at_ns - now_ns()) / 1e9) > 0:
        lab.client.check()
        time.sleep(min(left_s, PAUSE_S))


def in_words(report: Report) -> str:
    """Format the report as text."""
    lines = [f"{kind:<24}{number:>5}" for kind, number in report.faults.items()]
    lines += [f"{key:<24}{value}" for key, value in asdict(report).items() if key not in {"faults", "failed"} and value not in ({}, [], "")]
    return "\n".join([*lines, *(f"FAILED: {sentence}" for sentence in report.failed)])
