"""The rehearsal: the best member of each other site tests what it would need after the loss of the active site. Nothing is changed."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace

from actions.base import ActionError
from agent.configuration.routing import applies_in
from agent.configuration.section import Section
from agent.configuration.site_expectations import max_site_lag_s
from agent.decision.findings import Finding, FindingState
from agent.decision.sites import view_for_display
from agent.engines.backup_sites import repository_sites
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, JobUndecided, Plan
from agent.jobs.drills.site import plan_move
from agent.jobs.record import Placement, Step
from agent.reporting.site_switchover import running_primary
from agent.reporting.status import GroupStatus
from agent.toolkit.background_import import import_in_thread
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.polling import Polling
from agent.toolkit.text import pluralise
from agent.toolkit.threads import in_thread
from agent.toolkit.units import format_duration

POLL_S = 0.1
SETTLE_TIMEOUT_S = 15.0
"""How long a refusal of the move may last. The lag or a test can fail for a moment."""
MAX_REPLAY_WAIT_S = 120.0
STEP_TIMEOUT_S = 900.0
ROUTE_TESTS = frozenset({"routing_access", "vip_capabilities", "vip_link", "vip_listener", "vip_track_file"})
RESULT_WORDS = {True: "ok", False: "FAILED", None: "unknown"}


@dataclass(frozen=True, slots=True)
class Proof:
    """The result of one test in one site."""

    site: str
    name: str
    has_passed: bool | None
    """None if nothing could be tested."""
    sentence: str

    @property
    def line(self) -> str:
        return f"{self.site}: {self.name:<11}{RESULT_WORDS[self.has_passed]:<8}{self.sentence}"


@dataclass(frozen=True, slots=True)
class Results:
    """`rpo_s` is the longest time that a site needed to apply the primary's writes."""

    leader: str
    rpo_objective_s: float
    rpo_s: float | None = None
    proofs: tuple[Proof, ...] = ()


def routes_result(node: str, results: Sequence[Finding]) -> tuple[bool | None, str]:
    """Summarise a member's tests of its routes. One that can never run is only named, provided that another has passed."""
    if failure := next((result for result in results if result.state == FindingState.FAILED), None):
        return False, failure.line
    passed = sum(result.state == FindingState.PASSED for result in results)
    sentence = "; ".join((f"{pluralise(passed, 'test')} of {node}'s access passed", *filter(None, (result.note for result in results))))
    return (True if passed and not any(result.is_pending for result in results) else None), sentence


class Parameters(Section):
    """The rehearsal has no options."""


class Rehearsal(JobKind[Parameters, Results]):
    """Test that each other site could take over."""

    parameters_type = Parameters
    results_type = Results
    step_names = ("rehearse", "conclude")

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        del is_scheduled
        section = self.host.configuration.groups[self.subject]
        group = self._group()
        if section.sites is None:
            raise JobRefused(f"{self.subject} does not have the key sites, so there is no other site to test. See docs/regions.md")
        if (leader := running_primary(group)) is None or group.paused:
            raise JobRefused(f"{self.subject} {'is paused' if group.paused else 'has no primary'}. See: quorate status {self.subject}")
        sites = sorted({self._site_of(name) for name in section.members} - {self._site_of(leader)})
        if not sites:
            raise JobRefused(f"all members of {self.subject} are in site {self._site_of(leader)}")
        steps = []
        for site in sites:
            node = plan_move(self.host, group, site).node or min(name for name in section.members if self._site_of(name) == site)
            steps.append(Step("rehearse", f"test on {node} that site {site} could take over", node, STEP_TIMEOUT_S))
        steps.append(Step("conclude", "report the result", Placement.ANY, STEP_TIMEOUT_S))
        return Plan(tuple(steps), Results(leader, max_site_lag_s(section)))

    async def rehearse(self, context: JobContext[Results]) -> None:
        site = self._site_of(self.host.node)
        section = self.host.configuration.groups[self.subject]
        tests = {"candidate": self._test_candidate, "routes": self._test_routes}
        tests |= {"lag": self._test_lag} if section.engine != "service" else {}
        tests |= {"backups": self._test_backups} if section.backups is not None else {}
        proofs = [proof for proof in context.results.proofs if proof.site != site]
        for name, test in tests.items():
            context.progress(f"testing the {name}")
            proofs.append(Proof(site, name, *await test(context)))
        if self._group().leader != context.results.leader:
            raise JobUndecided(f"the leader of {self.subject} has changed during the rehearsal")
        context.record(replace(context.results, proofs=tuple(proofs)))

    async def conclude(self, context: JobContext[Results]) -> None:
        proofs = context.results.proofs
        sites = " and ".join(dict.fromkeys(proof.site for proof in proofs))
        untested = "not tested: the promotion itself, and whether clients follow it (quorate drill --site)"
        context.conclude(f"site {sites} could take over", (*(proof.line for proof in proofs), untested))
        for result, error in ((False, JobFailed), (None, JobUndecided)):
            if reasons := [f"site {proof.site}, {proof.name}: {proof.sentence}" for proof in proofs if proof.has_passed is result]:
                raise error("; ".join(reasons))

    # ------------------------------------------------------------------ the tests, each with whether it has passed

    async def _test_candidate(self, context: JobContext[Results]) -> tuple[bool, str]:
        del context
        async for _ in Polling(SETTLE_TIMEOUT_S, 1.0):
            plan = plan_move(self.host, self._group(), self._site_of(self.host.node))
            if not plan.refusal:
                return True, f"{plan.node} could be promoted"
        return False, plan.refusal

    async def _test_routes(self, context: JobContext[Results]) -> tuple[bool | None, str]:
        del context
        entries = self.host.configuration.groups[self.subject].follows_leader
        routes = [options for entry in entries for _, options in entry if options is not None]
        if not routes:
            return True, "the group has none"
        if not any(applies_in(self._site_of(self.host.node), options) for options in routes):
            return False, "every entry of follows_leader is for another site, so no client would be sent here"
        async for _ in Polling(SETTLE_TIMEOUT_S, 1.0):
            findings = self.host.status().preconditions
            results = [result for result in findings if result.name in ROUTE_TESTS and result.group in ("", self.subject)]
            if not any(result.is_pending for result in results):
                break
        return routes_result(self.host.node, results)

    async def _test_lag(self, context: JobContext[Results]) -> tuple[bool, str]:
        """Measure how long this member needs to apply everything that the primary has now."""
        clock = self.host.clock
        loop = self.host.loops[self.subject]
        results = context.results
        started_at = clock.now()
        primary = view_for_display(loop.fresh_view(), started_at).members.get(results.leader)
        if primary is None or primary.position is None:
            return False, f"the position of {results.leader} is unknown"
        limit_s = min(results.rpo_objective_s, MAX_REPLAY_WAIT_S)
        async for _ in Polling(limit_s, POLL_S):
            service = loop.fresh_view().service
            position = service.position and replace(service.position, lsn=service.position.lsn - (service.replay_lag_bytes or 0))
            if has_applied := position is not None and position >= primary.position:
                break
        lag_s = round(observer_elapsed_s(primary.heartbeat_at, clock.now()), 2)
        context.record(replace(results, rpo_s=max(lag_s, results.rpo_s or 0.0)))
        if not has_applied:
            return False, f"{self.host.node} has not applied the primary's writes within {format_duration(limit_s)}"
        return True, f"{self.host.node} has applied the primary's writes within {lag_s:.1f} s"

    async def _test_backups(self, context: JobContext[Results]) -> tuple[bool, str]:
        active_site = self._site_of(context.results.leader)
        problems = []
        try:
            sites = await in_thread(repository_sites, self.host.configuration, self.subject, self.host.node)
        except (ActionError, OSError) as error:
            return False, str(error)
        for number, site in sites.items():
            try:
                count = 0 if site == active_site else await self._count_backups(number)
            except ActionError as error:
                problems.append(f"repository {number} cannot be read on {self.host.node} ({error})")
                continue
            if count:
                return True, f"{self.host.node} can read repository {number}, which has {pluralise(count, 'backup')}"
            problems.append(f"repository {number} {f'is stored in site {site}' if site == active_site else 'has no backup'}")
        return False, "; ".join(problems)

    async def _count_backups(self, number: int) -> int:
        configuration = self.host.configuration
        engine = configuration.groups[self.subject].engine
        backups = await import_in_thread(f"agent.engines.{engine}.backups")
        if engine == "redis":
            restic = await in_thread(backups.restic_of, configuration, self.subject, self.host.node)
            catalog = await restic.catalog(number)
            return len(catalog.restorable(catalog.lineage_of(restic.members)))
        stanza = await in_thread(backups.stanza_of, configuration, self.subject, self.host.node)
        return len((await stanza.readable(number)).backups)

    def _site_of(self, node: str) -> str:
        return self.host.configuration.nodes[node].site or ""

    def _group(self) -> GroupStatus:
        group = self.host.group(self.subject)
        if group is None:
            raise JobRefused(f"the agent on {self.host.node} has not evaluated {self.subject} yet. Try again")
        return group
