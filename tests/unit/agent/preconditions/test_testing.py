import asyncio
import threading
from dataclasses import replace

import pytest

from agent.configuration.loader import parse
from agent.decision.findings import Finding
from agent.decision.severity import Severity
from agent.preconditions import runner, testing
from agent.preconditions.catalogue import all_preconditions
from agent.preconditions.definition import Context, Precondition, ResultName, Scope, failed, passed, unknown, untestable
from agent.preconditions.results import MAX_PUBLISHED, report_of
from agent.toolkit.security import masking
from tests.unit.agent.node_harness import ShiftedClock

FILE = "nodes: {pg1: {}}\ncoordination: {local: {path: /nowhere/store}}\n"
BROKEN = failed("eth1", "it is down")


class Rig:
    """One precondition, whose test yields or raises what `run` is given."""

    def __init__(self, extra_yaml="", **options):
        async def port(_context):
            for item in self.items:
                if isinstance(item, Exception):
                    raise item
                yield await item if isinstance(item, asyncio.Future) else item

        self.items = ()
        self.clock = ShiftedClock()
        definition = Precondition(options.pop("test", port), Scope.MEMBER, Severity.CRITICAL, "it would fail", "Repair it", **options)
        self.tester = testing.Tester(definition, Context(parse(FILE + extra_yaml, "quorate.yaml", {}), "pg1", self.clock, "main"))

    async def run(self, at_s, *items, **options):
        self.clock.shift_s = at_s
        self.items = items
        await self.tester.run(**options)
        return [(result.subject, result.state) for result in self.tester.results]


async def test_a_failure_counts_once_it_has_lasted_and_dates_from_its_start() -> None:
    rig = Rig(rules_out_successor=True)
    began_wall_s = rig.clock.wall_s()
    assert await rig.run(0, BROKEN) == [("eth1", "unknown")]
    assert await rig.run(9, BROKEN) == [("eth1", "unknown")]
    await rig.run(11, BROKEN)
    assert rig.tester.results == (
        Finding("port", "pg1", "failed", "critical", "main", "eth1", "it is down", "it would fail", "Repair it", began_wall_s, "pg1"),
    )
    assert not rig.tester.is_confirming


async def test_a_rare_test_that_could_not_run_is_soon_repeated() -> None:
    """Until then, the failover is not reported as ready, as after the reboot of a host whose coordinator has a certificate."""
    rig = Rig(every_s=180.0)
    intervals_s = []
    for observation in (passed("etcd"), unknown("etcd", "timed out"), passed("etcd")):
        await rig.run(0, observation)
        intervals_s.append(runner._interval_s(rig.tester))
    assert intervals_s == [180, 20, 180]


async def test_only_a_pass_restarts_the_confirmation() -> None:
    rig = Rig()
    await rig.run(0, BROKEN)
    assert await rig.run(5, unknown("eth1", "no answer")) == [("eth1", "unknown")]
    assert await rig.run(6, OSError()) == [("", "unknown")]
    assert await rig.run(11, BROKEN) == [("eth1", "failed")]
    assert await rig.run(12) == [("", "passed")]
    assert await rig.run(30, BROKEN) == [("eth1", "unknown")]


@pytest.mark.parametrize("ending", [passed("eth1"), untestable("eth1", "it has no dry run")])
async def test_a_failure_is_pending_until_it_counts_and_whenever_its_test_cannot_run(ending) -> None:
    rig = Rig()
    no_answer = unknown("eth1", "no answer")
    pending = []
    for number, item in enumerate((no_answer, BROKEN, BROKEN, OSError(), no_answer, ending, no_answer)):
        await rig.run(11 * number, item)
        pending.append(rig.tester.results[0].is_pending)
    assert pending == [False, True, False, True, True, False, False]


async def test_an_accepted_failure_is_never_pending() -> None:
    rig = Rig("preconditions: {accept: [{name: port}]}")
    await rig.run(0, BROKEN)
    assert not rig.tester.results[0].is_pending


async def test_a_failure_before_a_switchover_counts_at_once_and_is_retested_soon() -> None:
    rig = Rig()
    assert await rig.run(0, BROKEN, counts_at_once=True) == [("eth1", "failed")]
    assert rig.tester.is_confirming
    assert await rig.run(5, BROKEN) == [("eth1", "failed")]


async def test_a_test_that_this_node_need_not_run_has_no_result() -> None:
    roles = ["leader"]
    rig = Rig(runs_while=lambda _: roles, confirm_s=0)
    assert await rig.run(0, BROKEN) == [("eth1", "failed")]
    roles.clear()
    assert await rig.run(1, BROKEN) == []


@pytest.mark.parametrize(
    ("entry", "state"),
    [
        ("{name: port}", "accepted"),
        ("{name: port, group: main, node: pg1, subject: eth1}", "accepted"),
        ("{name: port, node: pg2}", "accepted"),
        *(
            (entry, "failed")
            for entry in ("{name: other}", "{name: port, node: pg3}", "{name: port, group: b}", "{name: port, subject: a}")
        ),
    ],
)
async def test_an_accepted_failure_must_match_every_key(entry, state) -> None:
    rig = Rig(f"preconditions: {{accept: [{entry}]}}", confirm_s=0)
    assert await rig.run(0, replace(BROKEN, member="pg2")) == [("eth1", state)]


async def test_a_test_that_hangs_is_unknown_and_keeps_what_it_found(monkeypatch) -> None:
    monkeypatch.setattr(testing, "TIMEOUT_S", 0.01)
    assert await Rig().run(0, passed("eth0"), asyncio.Future()) == [("eth0", "passed"), ("", "unknown")]


async def test_a_hung_disk_occupies_one_thread(monkeypatch) -> None:
    monkeypatch.setattr(testing, "TIMEOUT_S", 0.01)
    disk = threading.Event()

    def reads_a_file(_context):
        disk.wait()
        yield passed()

    rig = Rig(test=reads_a_file)
    before = set(threading.enumerate())
    try:
        assert [await rig.run(at_s) for at_s in range(3)] == [[("", "unknown")]] * 3
        assert len(set(threading.enumerate()) - before) == 1
    finally:
        disk.set()


async def test_secrets_are_masked_before_a_result_is_published() -> None:
    masking.remember("test", ("s3cr3t-value",))
    rig = Rig(confirm_s=0)
    await rig.run(0, failed("", "rejected s3cr3t-value"))
    assert rig.tester.results[0].sentence == f"rejected {masking.MASK}"


def test_a_report_is_bounded_and_keeps_the_critical_failures() -> None:
    warnings = [Finding(f"w{number}", "pg1", "failed", "warning") for number in range(MAX_PUBLISHED)]
    left_out = [Finding("advice", "pg1", "failed", "info"), Finding("good", "pg1", "passed", "critical")]
    critical = Finding("port", "pg1", "failed", "critical")
    assert report_of([*left_out, *warnings, critical], "").findings == (critical, *warnings[:-1])


@pytest.mark.parametrize(
    ("states", "has_link"),
    [((), None), (("passed", "passed"), True), (("passed", "failed"), False), (("passed", "unknown"), None), (("accepted",), None)],
)
def test_a_link_counts_only_if_it_was_observed(states, has_link) -> None:
    assert report_of([Finding("vip_link", "pg1", state, "critical") for state in states], "").has_vip_link is has_link


def test_every_precondition_has_its_own_name_and_a_description() -> None:
    entries = [name for entry in all_preconditions() for name in entry.result_names]
    assert len({entry.name for entry in entries}) == len(entries) > 0
    assert [entry.name for entry in entries if not entry.description] == []


def test_a_comparison_is_not_repeated_for_every_status() -> None:
    observations = [BROKEN]
    rig = Rig(test=lambda _: iter(observations), every_s=5.0)
    states = []
    for rig.clock.shift_s in (0, 0, 5):
        rig.tester.compare()
        states += [result.state for result in rig.tester.results]
        observations.clear()
    assert states == ["failed", "failed", "passed"]


async def test_each_name_of_one_test_has_its_own_results_confirmation_and_acceptance() -> None:
    names = (ResultName("absent", "", lambda _: False), ResultName("link", ""), ResultName("speed", "", severity=Severity.WARNING))
    rig = Rig("preconditions: {accept: [{name: speed, why: it is old}]}", names=names)

    async def run(at_s, *items):
        await rig.run(at_s, *items)
        return [(result.name, result.severity, result.state) for result in rig.tester.results]

    assert await run(0, BROKEN) == [("link", "critical", "unknown"), ("speed", "warning", "passed")]
    assert await run(11, BROKEN, BROKEN.named("speed")) == [("link", "critical", "failed"), ("speed", "warning", "unknown")]
    assert await run(12, OSError()) == [("link", "critical", "unknown"), ("speed", "warning", "unknown")]
    assert await run(22, BROKEN.named("speed")) == [("link", "critical", "passed"), ("speed", "warning", "accepted")]


async def test_a_warning_that_becomes_critical_is_confirmed_again() -> None:
    rig = Rig()
    await rig.run(0, replace(BROKEN, severity=Severity.WARNING), counts_at_once=True)
    assert [await rig.run(at_s, BROKEN) for at_s in (100, 111)] == [[("eth1", "unknown")], [("eth1", "failed")]]
