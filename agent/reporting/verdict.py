"""Summarises a group for the on-call engineer: whether it accepts writes, the cause of any problem, and the next action.

`quorate status` and the web UI begin with this verdict. It must be understandable without knowing any rule.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace

from agent.decision.blocker import Blocker
from agent.decision.findings import GROUPS_APART, Finding, Source
from agent.decision.operator.order import OrderKind
from agent.decision.operator.order_advice import Advice
from agent.decision.preconditions import STATE_DIRECTORY
from agent.decision.situation import Situation
from agent.decision.view import RefusalCause, ServiceState
from agent.decision.wording import primary_name
from agent.reporting.findings import merged, problem_lines, with_findings
from agent.reporting.orders import advised_step, plan_status
from agent.reporting.remedies import filled, remedies
from agent.reporting.status import GroupStatus, Level, MemberStatus, Role, SiteStatus, Step, Verdict, WritesStatus
from agent.toolkit.units import format_elapsed

EXPLAIN = Step("To see why each member is not eligible", "quorate explain {group}")
STEPS: Mapping[str, Step] = frozendict(
    {
        Blocker.PAUSED: Step("To re-enable automatic failover", "quorate resume {group}"),
        Blocker.WENT_BACK: Step("The group must be recovered. For the command, wait a few seconds and run", "quorate status {group}"),
        Blocker.VETO: Step("Stop the former primary, which still accepts writes. For details", "quorate explain {group}"),
        Blocker.BLIND: Step(
            "Repair the coordinator, or the connection to it. To test both, run on {node}", "quorate config check --node {node}"
        ),
    }
)
"""The recommended action for the most urgent reasons that block a failover, in that order. `_recommended_step` has the others."""
END_PAUSE = "Start the server manually, unless its host has rebooted. Otherwise let quorate restart it or fail over"
NO_ACTION = "No action is needed"
"""How every promise of an automatic recovery begins, so that `_with_deadline` withdraws it in time."""
WAIT_FOR_SYNC_SET = Step(f"{NO_ACTION} yet. Writes resume when the standby responds or is removed from the sync set")
WAIT_FOR_FAILOVER = Step(f"{NO_ACTION} yet. Recovery is automatic")
DELAYS = frozenset({Blocker.DEBTS, Blocker.SITE_DELAY, Blocker.COOLDOWN})
DEFINITE_BLOCKERS = frozenset({Blocker.PAUSED, Blocker.WENT_BACK})
"""The obstacles to a failover that only an operator can remove. Any other may be a passing state of one that succeeds."""
WAIT_FOR_TEST = Step("No action is needed unless this lasts. The test is being repeated")
FIX_COORDINATOR = Step(
    "The agents reach each other, but {node} cannot write to the coordinator. Repair the coordinator, or test the connection on {node}",
    "quorate config check --node {node}",
)
FIX_ROUTE = Step("Correct the cause, or point the route to the leader manually. quorate keeps trying")
REMEDIES: Mapping[str, str] = frozendict(
    {
        RefusalCause.OUT_OF_MEMORY: "Raise maxmemory on every member, or delete keys",
        RefusalCause.CANNOT_SAVE: "Check the free space and permissions of the data directory on {node}",
        RefusalCause.TOO_FEW_REPLICAS: "Bring the replicas back, or lower min_replicas_to_write",
        RefusalCause.READ_ONLY: "This does not cause a failover. Unless the setting is intended, run on {node}",
        RefusalCause.WRAPAROUND: "Run VACUUM in the databases with the oldest transaction IDs on {node}",
        RefusalCause.STANDBY_SILENT: WAIT_FOR_SYNC_SET.words,
        RefusalCause.STANDBY_FLUSH: "Check the disk and the network of the synchronous standby",
        RefusalCause.STANDBY_REPLAY: "Cancel the query that blocks replay on the synchronous standby",
    }
)
"""What to do when a running primary refuses writes. remedies.py has NO_STANDBY. With other causes it hands over to an eligible standby."""
REMEDY_COMMANDS: Mapping[str, str] = frozendict(
    {
        RefusalCause.READ_ONLY: "psql -c 'ALTER SYSTEM SET default_transaction_read_only = off' -c 'SELECT pg_reload_conf()'",
    }
)


def with_verdict(group: GroupStatus, local_node: str, advice: Advice | None = None) -> GroupStatus:
    """Return the status with all its findings and its verdict, as `local_node` sees it. `advice` is the operator command that fits."""
    group = with_findings(group)
    if group.writes is None:
        return group
    if group.situation == Situation.NOT_ADMITTED and group.blocking:
        cause, _, action = group.blocking[0].partition(". ")
        step = Step(action) if action else WAIT_FOR_TEST
        return replace(group, verdict=Verdict(Level.BAD, f"{group.name}: NOT MANAGED by the agent on {local_node}", cause, step))
    if (lost_site := group.lost_site) is not None:
        return replace(group, verdict=_with_orders(_site_lost_verdict(group, lost_site, advice), group))
    needs_override = advice is not None and advice.plan.request.kind is not OrderKind.REINIT
    verdict = _verdict(group, replace(group.writes, is_stuck=True, is_promoting=False) if needs_override else group.writes, local_node)
    verdict = _with_orders(verdict, group) if advice is None else _with_advice(verdict, group, local_node, advice)
    verdict = _with_deadline(verdict, group, group.writes, local_node)
    failing = None if verdict.level is Level.GOOD else _first_with_error(group, local_node)
    if failing is not None:
        error = error_line(failing.name, failing.last_error)
        lines = (verdict.why, error) if verdict.why else (error,)
        verdict = replace(verdict, why="; ".join(lines), why_lines=lines)
    return replace(group, verdict=verdict, problems=problem_lines(group.findings, _cause(group) if group.writes.taken else None))


def _site_lost_verdict(group: GroupStatus, lost_site: SiteStatus, advice: Advice | None) -> Verdict:
    """Return the verdict for a group whose active site is unreachable.

    The verdict includes the recovery command even if that command would still be refused, because the operator is paged only once.
    """
    survivor = next(site.name for site in group.sites if site is not lost_site)
    instruction = f"If site {lost_site.name} is lost, and not only the link to it, recover in site {survivor}"
    step = Step(instruction, f"quorate recover --site {survivor} --assume-down {lost_site.name}")
    if advice is not None and advice.plan.request.assume_down:
        plan = plan_status(group.name, advice.plan)
        note = advised_step(group.name, advice).note or f"Not possible yet: {plan.refusal}"
        step = Step(instruction, advice.command or plan.command, note, plan.loss)
    sentence = f"{group.name}: ACTIVE SITE {lost_site.name} UNREACHABLE for {format_elapsed(lost_site.lost_s or 0.0)}"
    return Verdict(Level.BAD, sentence, "the group is probably down, and two sites do not fail over automatically", step)


def _with_orders(verdict: Verdict, group: GroupStatus) -> Verdict:
    """Return the verdict with a recommendation to wait, if an operator's manual failover, recovery or rebuild is in progress.

    A rebuild is considered only if the verdict is a warning, because a rebuild does not explain an outage.
    """
    order = next((open_order for open_order in group.orders if open_order.kind != OrderKind.REINIT or verdict.level is Level.FAIR), None)
    return verdict if order is None else replace(verdict, step=Step(f"Wait for `{order.command}`, which {order.who} is running"))


def _with_deadline(verdict: Verdict, group: GroupStatus, writes: WritesStatus, local_node: str) -> Verdict:
    """Limit a promise that an outage ends by itself to the time that a failover takes, and then give the findings instead.

    The promise names that time, because no second page is sent when it is broken.
    """
    if writes.taken is not False or not verdict.step.words.startswith(NO_ACTION):
        return verdict
    if writes.failover_s is None:
        return replace(verdict, step=Step("Sentinel decides whether to fail over. For details", f"quorate explain {group.name}"))
    if writes.for_s < writes.failover_s:
        return replace(verdict, step=Step(f"{verdict.step.words}. Act if the outage lasts longer than {format_elapsed(writes.failover_s)}"))
    blocking = group.current_blocking
    fault = next((finding for finding in _faults(group) if finding.source != Source.MEMBER), None)
    delays = (reason.sentence for reason in group.reasons if reason.blocker in DELAYS)
    obstacle = next((f"; {text}" for text in (*blocking, *delays, fault and fault.problem) if text and text not in verdict.why), "")
    step = _recommended_step(group, local_node) if blocking else step_for(fault, group, local_node) if fault else verdict.step
    if step.words.startswith(NO_ACTION):
        step = _start_agents_step(group) or Step("To see what it is waiting for", f"quorate explain {group.name}")
    return replace(verdict, why=f"{verdict.why}. Automatic recovery is overdue{obstacle}", step=step)


def _with_advice(verdict: Verdict, group: GroupStatus, local_node: str, advice: Advice) -> Verdict:
    """Replace the usual action with the advised operator command, unless a repair that loses no data should be tried first."""
    assert group.writes is not None
    step = advised_step(group.name, advice)
    request = advice.plan.request
    if request.kind is OrderKind.REINIT:
        is_urgent = verdict.level is Level.BAD and group.writes.cause != RefusalCause.NO_STANDBY
        return replace(verdict, alternative=step) if is_urgent else replace(verdict, step=step)
    if group.writes.taken and verdict.level is not Level.FAIR:  # only another node has noticed that the coordinator lost data
        verdict = Verdict(Level.FAIR, _no_failover_text(group, group.writes), Situation.WENT_BACK.sentence)
    failing = _first_with_error(group, local_node)
    fix = _fix_error_step(group, local_node)
    if fix is not None and failing is not None and failing.name == group.leader and not group.paused and not request.assume_down:
        return replace(verdict, step=fix, alternative=step)
    if unreachable := [member.name for member in group.members if not member.is_reachable]:
        wording = remedies(in_container=group.in_container)
        how = wording.bring_back_several if len(unreachable) > 1 else wording.bring_back_one
        first_advice = f"First try to bring back {', '.join(unreachable)} ({how})"
        step = replace(step, words=f"{first_advice}. {step.words}")
    return replace(verdict, step=step)


def no_standby_step(group: GroupStatus, leader: str) -> Step:
    """Return what to do when commits wait in strict mode."""
    return filled(remedies(in_container=group.in_container).no_standby, node=leader)


def serving_phrase(group: GroupStatus) -> str:
    return "is serving" if group.engine == "service" else "accepts writes"


def _no_failover_text(group: GroupStatus, writes: WritesStatus) -> str:
    return f"{group.name}: DEGRADED, failover is not possible ({primary_name(group.engine)}: {writes.node}, which {serving_phrase(group)})"


def error_line(node: str, error: str) -> str:
    """Format a member's last error, so that it is worded the same wherever it appears."""
    return f"last error on {node}: {error}"


def _first_with_error(group: GroupStatus, local_node: str) -> MemberStatus | None:
    """Return the member whose error most likely explains the verdict.

    Unhealthy members come first, and among them the leader, then this node.
    """
    members = sorted(group.members, key=lambda member: (member.healthy, member.name != group.leader, member.name != local_node))
    return next((member for member in members if member.last_error), None)


def _verdict(group: GroupStatus, writes: WritesStatus, local_node: str) -> Verdict:
    serves = serving_phrase(group)
    outage = "OUTAGE" if group.engine == "service" else "WRITE OUTAGE"
    cause = f"{writes.node}: {writes.sentence}" if writes.node else writes.sentence
    if writes.is_awaited and writes.taken is False:
        return _new_group_verdict(group, cause, local_node)
    if writes.taken is None:
        return Verdict(
            Level.UNKNOWN,
            f"{group.name}: UNKNOWN, {local_node} cannot determine whether the group {serves}",
            cause,
            _recommended_step(group, local_node),
        )
    if not writes.taken:
        headline = f"{group.name}: {outage} for {format_elapsed(writes.for_s)}"
        if writes.cause == RefusalCause.NO_STANDBY:
            return Verdict(Level.BAD, headline, cause, no_standby_step(group, str(writes.node)))
        if writes.cause in REMEDIES:
            return Verdict(
                Level.BAD, headline, cause, Step(REMEDIES[writes.cause].format(node=writes.node), REMEDY_COMMANDS.get(writes.cause, ""))
            )
        if Blocker.BLIND in group.blockers:  # it may be the only one that is cut off
            headline += f", as far as {local_node} can see"
        return _outage_verdict(group, writes, headline, cause, local_node)
    return _serving_verdict(group, writes, local_node)


def _new_group_verdict(group: GroupStatus, cause: str, local_node: str) -> Verdict:
    step = _recommended_step(group, local_node)
    if absent := ", ".join(member.name for member in group.members if not member.is_reachable and Blocker.BLIND not in group.blockers):
        step = Step(f"Start the agent on {absent} with a configuration that has this group, or reload it")
    return Verdict(
        Level.FAIR, f"{group.name}: STARTING, the group is new and does not serve clients yet", next(iter(group.blocking), cause), step
    )


def _serving_verdict(group: GroupStatus, writes: WritesStatus, local_node: str) -> Verdict:
    """Return the verdict for a group that accepts writes. Its most urgent finding is the cause."""
    primary = f"{primary_name(group.engine)}: {writes.node}"
    primary_note = f"({primary}, which {serving_phrase(group)})"
    faults = _faults(group)
    problem = faults[0].problem if faults else ""
    if len(faults) > 1 and not faults[0].defeats_failover:
        problem += f" (and {len(faults) - 1} more)"
    if group.blocking and group.paused:
        return Verdict(
            Level.FAIR, f"{group.name}: PAUSED, automatic failover is off {primary_note}", problem, _recommended_step(group, local_node)
        )
    if group.blocking:
        return Verdict(Level.FAIR, _no_failover_text(group, writes), group.blocking[0], _recommended_step(group, local_node))
    if faults:
        return Verdict(Level.FAIR, f"{group.name}: DEGRADED {primary_note}", problem, step_for(faults[0], group, local_node))
    if pending := _cause(group):
        return Verdict(Level.UNKNOWN, f"{group.name}: UNCONFIRMED {primary_note}", pending.sentence, WAIT_FOR_TEST)
    return Verdict(Level.GOOD, f"{group.name}: healthy ({primary})")


def _faults(group: GroupStatus) -> list[Finding]:
    return [finding for finding in merged(group.findings) if finding.degrades and finding.source != Source.GROUP]


def _cause(group: GroupStatus) -> Finding | None:
    """Return the finding that the verdict of a serving group names."""
    if group.blocking and not group.paused:
        return None
    pending = () if group.blocking else (finding for finding in merged(group.findings) if finding.is_pending)
    return next(iter((*_faults(group), *pending)), None)


def step_for(finding: Finding, group: GroupStatus, local_node: str) -> Step:
    """Return what to do about a finding that degrades the group."""
    if finding.name == GROUPS_APART:
        return Step("To reunite them", f"quorate switchover {group.name} --site {finding.subject}")
    if finding.source in (Source.PRECONDITION, Source.SITE):
        return Step(finding.remedy)
    if finding.source == Source.ROUTE:
        return FIX_ROUTE
    details = Step("For details", f"quorate explain {group.name}")
    if finding.source != Source.MEMBER:
        return details
    return _start_agents_step(group) or _fix_error_step(group, local_node) or _end_wait_step(group) or details


def _outage_verdict(group: GroupStatus, writes: WritesStatus, headline: str, cause: str, local_node: str) -> Verdict:
    if group.sync_wait is not None and not group.sync_wait.is_indefinite:
        return Verdict(Level.BAD, headline, cause, WAIT_FOR_SYNC_SET)
    if writes.is_promoting:
        return Verdict(Level.BAD, headline, f"{group.leader} holds the lease and is being promoted", WAIT_FOR_FAILOVER)
    if group.blocking:
        step = Step(END_PAUSE, f"quorate resume {group.name}") if Blocker.PAUSED in group.blockers else _recommended_step(group, local_node)
        state = "blocked" if writes.is_stuck or DEFINITE_BLOCKERS.intersection(group.blockers) else "waiting"
        return Verdict(Level.BAD, headline, f"{cause}. Failover is {state}; {group.blocking[0]}", step)
    candidate_text = f"The failover candidate is {group.heirs[0]}" if group.heirs else "A new leader is being elected"
    return Verdict(Level.BAD, headline, f"{cause}. {candidate_text}", WAIT_FOR_FAILOVER)


def _recommended_step(group: GroupStatus, local_node: str) -> Step:
    if step := next((STEPS[name] for name in STEPS if name in group.blockers), None):
        return filled(step, group=group.name, node=local_node)
    if Blocker.TOO_FEW_VOTERS in group.blockers:
        unable = (Step(finding.remedy) for finding in _faults(group) if finding.name == STATE_DIRECTORY)
        step = next(unable, None) or _start_agents_step(group)
    elif Blocker.FENCES_MISSING in group.blockers:
        step = filled(remedies(in_container=group.in_container).fences_missing, node=local_node)
    return step or _fix_error_step(group, local_node) or _end_wait_step(group) or filled(EXPLAIN, group=group.name)


def _fix_error_step(group: GroupStatus, local_node: str) -> Step | None:
    """Return the recommendation to fix the member error that the verdict quotes, or None unless that member's service is down."""
    member = _first_with_error(group, local_node)
    if member is None or member.state is not ServiceState.DOWN:
        return None
    return filled(remedies(in_container=group.in_container).member_error, node=member.name)


def _end_wait_step(group: GroupStatus) -> Step | None:
    """Return what ends the state of a database that runs and serves no new client, or None if there is no such member."""
    if group.engine not in ("postgres", "redis"):
        return None
    members = (member for member in group.members if member.is_reachable and member.role is not Role.WITNESS and member.rebuild is None)
    steps = (_end_wait_of(member, group) for member in sorted(members, key=lambda member: member.name != group.leader))
    return next(filter(None, steps), None)


def _end_wait_of(member: MemberStatus, group: GroupStatus) -> Step | None:
    name = member.name
    if member.is_stopping and group.epoch:
        return Step(f"{NO_ACTION} yet. quorate finishes the shutdown on {name}, and starts the server again")
    if member.is_stopping:
        command = "pg_ctl stop --mode fast" if group.engine == "postgres" else "redis-cli SHUTDOWN ABORT"
        return Step(f"The group has no lease, so quorate does not end the shutdown. To do that, run on {name}", command)
    if member.state is ServiceState.UNKNOWN and member.last_error:
        words = f"The agent on {name} cannot query its server. Unless the load is the cause, test the agent's access there"
        return Step(words, f"quorate config check --node {name}")
    if member.state is ServiceState.STARTING and name != group.leader and group.writes is not None and group.writes.taken:
        if not member.is_slow_to_start:
            return Step(f"{NO_ACTION} yet. The server on {name} is starting")
        return Step(f"Wait while the server's log on {name} shows progress. Otherwise rebuild it", f"quorate reinit {group.name} {name}")
    return None


def _start_agents_step(group: GroupStatus) -> Step | None:
    """Return the recommendation to start the unreachable agents, or None if all are reachable.

    If the leader serves in failsafe mode, the agents are running, and their heartbeats are missing because of the coordinator.
    """
    wording = remedies(in_container=group.in_container)
    names = [member.name for member in group.members if not member.is_reachable]
    is_failsafe = group.failsafe.active or group.failsafe.promised_epoch is not None
    if names and is_failsafe and group.writes is not None and group.writes.taken:
        return filled(FIX_COORDINATOR, node=str(group.writes.node))
    if len(names) > 1:
        return filled(wording.agents_unreachable, nodes=f"{', '.join(names[:-1])} and {names[-1]}")
    return filled(wording.agent_unreachable, node=names[0]) if names else None
