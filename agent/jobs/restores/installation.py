"""The steps of a restore that every engine shares: confirm, pause, swap, recover, and rebuild the other members.

They change the group only as an operator would, with `pause`, `recover --restored` and `reinit`.
"""

from __future__ import annotations

import contextlib
import math
from abc import abstractmethod
from collections.abc import Callable, Iterator
from dataclasses import dataclass, replace
from typing import Annotated

from pydantic import AfterValidator, Field

from actions.base import ActionError
from agent.configuration.section import Name, Section
from agent.decision.command import IntentOutcome, RejoinMode
from agent.decision.election.candidate import exclusion_by_settings
from agent.decision.lease import LeaseRecord
from agent.decision.operator.order import Order, OrderKind, OrderRequest
from agent.decision.operator.order_checks import reachable_nodes
from agent.decision.view import IntentKind, ServiceState, View
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, Plan
from agent.jobs.record import Placement, Step
from agent.reporting.client_access import VERIFY_TIMEOUT_S
from agent.reporting.group_status import has_primary
from agent.toolkit.errors import CoordinationError
from agent.toolkit.polling import Polling
from agent.toolkit.time_text import format_time, parse_time

MINUTE_S = 60.0
HOUR_S = 3600.0
DAY_S = 24 * HOUR_S
POLL_S = 0.2
ORDER_ATTEMPTS = 3
SHARED_STEPS = ("confirm", "protect", "pause", "finish_staged", "swap", "recover", "rebuild", "verify", "resume", "release")


def _validate_time(text: str) -> str:
    parse_time(text)
    return text


class InstallationParameters(Section):
    """The options of `quorate restore` that concern the group."""

    assume_down: Annotated[tuple[Name, ...], Field(max_length=64)] = ()
    stage_only: Annotated[bool, Field(exclude=True)] = False
    """Used only for planning, so it is not stored with the job."""


class RestoreParameters(InstallationParameters):
    """The options of `quorate restore` for an engine whose only target is a time."""

    to: Annotated[str, Field(max_length=100), AfterValidator(_validate_time)] | None = None
    repo: Annotated[int, Field(ge=1, le=256)] | None = None
    timeline: Annotated[int, Field(ge=1, lt=1 << 32)] | None = None
    backup: Annotated[str, Field(pattern=r"^[0-9A-Za-z_-]{1,64}$")] | None = None


@dataclass(frozen=True, slots=True)
class RestoreResults:
    """The results that every restore has. An engine may add fields."""

    node: str
    """The member that stages the data, and is the leader afterwards."""
    restored_wall_s: float | None = None
    """The time of the newest write in the restored data."""
    has_paused: bool = False
    epoch: int | None = None
    """The last epoch of the replaced data."""
    stopped_wall_s: float | None = None
    outage_s: float | None = None
    kept: tuple[str, ...] = ()
    """Where each member keeps its replaced data, as NODE:PATH."""


@contextlib.contextmanager
def refuse_on_error(prefix: str = "") -> Iterator[None]:
    """Turn an ActionError into JobRefused. Use it around work that leaves the group unchanged."""
    try:
        yield
    except ActionError as error:
        raise JobRefused(f"nothing was changed: {prefix}{error}") from error


class GroupRestore[P: InstallationParameters, R: RestoreResults](JobKind[P, R]):
    """A restore of a running group. An engine adds its own steps to stage the data on `results.node`, and the abstract methods."""

    @abstractmethod
    async def describe_staged(self, context: JobContext[R]) -> str:
        """Return instructions for inspecting the staged data, first starting its server again if the agent was restarted."""

    @abstractmethod
    async def protect(self, context: JobContext[R]) -> None:
        """Check the disk space, and arrange for this member's data to be kept. This step runs on each member before the pause."""

    @abstractmethod
    async def release(self, context: JobContext[R]) -> None:
        """Revert `protect`. This undo step runs on each member."""

    @abstractmethod
    async def finish_staged(self, context: JobContext[R]) -> None:
        """Stop the staged server. This step runs on the staging member during the pause, when the restore can still be aborted."""

    @abstractmethod
    async def replace_data(self, context: JobContext[R], on_stop: Callable[[], None]) -> None:
        """Call `on_stop`, stop this member's server, keep its data, and install the staged data. It may be repeated from any point."""

    @abstractmethod
    async def keep_data(self, context: JobContext[R]) -> str:
        """Return the location at which this member's pre-restore data is preserved.

        On the member that staged the restore, this is called after `replace_data`. On the other members, it is called before they are
        rebuilt.
        """

    # ------------------------------------------------------------------ planning

    def staging_node(self) -> str:
        """Return the node that stages the data, which is the leader. Raise JobRefused unless the group can be restored."""
        status = self.host.group(self.subject)
        if self.subject not in self.host.loops:
            raise JobRefused(f"quorate does not fail over {self.subject}, so it cannot restore it")
        if status is None or not has_primary(status):
            raise JobRefused(f"{self.subject} has no primary, and only a running group can be restored. See: quorate status {self.subject}")
        assert status.leader is not None
        if obstacle := self._refusal_reason(OrderRequest(OrderKind.RECOVER, status.leader, self.assumed_down, restored=True)):
            raise JobRefused(f"every node must take part in a restore, or be named in --assume-down (Postgres only): {obstacle}")
        return status.leader

    def _refusal_reason(self, request: OrderRequest) -> str:
        """Return why the recovery would be refused now, without the suggested command, which applies only to `quorate recover`."""
        refusal = self.host.groups.plan(self.subject, request).refusal
        if refusal is None:
            return ""
        return refusal.sentence if refusal.suggested is None else refusal.cause

    def _recovery_request(self, results: R) -> OrderRequest:
        """Return the request for `recover --restored`. A node that was assumed down takes part if it has returned."""
        decision = self.host.loops[self.subject].decision
        reachable_names = () if decision is None else reachable_nodes(decision.context)
        return OrderRequest(
            OrderKind.RECOVER, results.node, tuple(name for name in self.assumed_down if name not in reachable_names), restored=True
        )

    @property
    def assumed_down(self) -> tuple[str, ...]:
        """The nodes that the operator knows to be down. Their data is neither moved nor rebuilt."""
        return ()

    @property
    def members(self) -> tuple[str, ...]:
        return tuple(name for name in self.host.configuration.groups[self.subject].members if name not in self.assumed_down)

    def _others_by_eligibility(self, leader: str) -> tuple[str, ...]:
        """Return the other members in the order of their rebuild: failover candidates first, members that are never elected last."""
        decision = self.host.loops[self.subject].decision
        if decision is None or decision.context.record is None:
            raise JobRefused(f"{self.host.node} cannot read the lease of {self.subject}. Try again")
        ctx = decision.context
        record = decision.context.record
        candidates = ctx.forecast_ranking.order

        def rank(name: str) -> tuple[int, bool, bool, bool, int]:
            return (
                candidates.index(name) if name in candidates else len(candidates),
                bool(exclusion_by_settings(name, ctx.group, record, ctx.view.members.get(name))),
                ctx.group.are_in_different_sites(name, leader),
                name not in (record.sync_set or ()),
                -ctx.group.members[name].priority,
            )

        return tuple(sorted((name for name in ctx.group.members if name in self.members and name != leader), key=rank))

    def build_plan(self, results: R, staging: tuple[Step, ...], final_steps: tuple[Step, ...] = (), source: str = "") -> Plan[R]:
        """Combine the engine's steps with the shared ones. `source` describes the backup that the job is expected to use."""
        group = self.subject
        node = results.node
        others = self._others_by_eligibility(node)
        unchanged = "The other members still have the present data. To return to it"
        rollback_advice = f"{unchanged}: quorate recover {group} --to {others[0]}, then quorate reinit {group} {node}" if others else ""
        manual_advice = f"To install the restored data: quorate recover {group} --to {node} --restored, then quorate reinit for the others"
        steps = (
            *staging,
            Step("confirm", "wait for confirmation", node, DAY_S, wait_s=10 * MINUTE_S),
            *(Step("protect", f"prepare {name} to keep its data", name, 10 * MINUTE_S, wait_s=MINUTE_S) for name in self.members),
            Step("pause", "pause the group", node, 10 * MINUTE_S, wait_s=MINUTE_S),
            Step("finish_staged", "stop the restored copy", node, HOUR_S, wait_s=MINUTE_S),
            Step("swap", f"stop {node} and replace its data", node, DAY_S, wait_s=DAY_S, no_return=True, way_back=rollback_advice),
            Step(
                "recover",
                f"make {node} the primary",
                node,
                DAY_S,
                wait_s=DAY_S,
                way_back=f"{manual_advice}. {rollback_advice}".rstrip(". "),
            ),
            *(
                Step("rebuild", f"rebuild {name}", name, HOUR_S, wait_s=HOUR_S, way_back=self._remaining_rebuilds_advice(others[index:]))
                for index, name in enumerate(others)
            ),
            *final_steps,
            Step("verify", "verify that clients can use the group", Placement.ANY, 2 * VERIFY_TIMEOUT_S, wait_s=MINUTE_S),
        )
        undo = (
            Step("resume", "end the pause, if the restore has begun one", Placement.ANY, 2 * MINUTE_S),
            *(Step("release", f"clean up on {name}", name, MINUTE_S) for name in self.members),
        )
        lines = (
            f"Plan for the restore of {group}:",
            *(f"  {number}. {step.title}" for number, step in enumerate(steps, start=1)),
            *([f"Source: {source}."] if source else []),
            "Data loss: all writes after the target. Each member keeps its present data in another directory.",
            "Only the job itself reads the repository and checks the disk space. --stage-only does that without changing the group.",
        )
        return Plan(steps, results, undo, lines, is_disruptive=True)

    def _remaining_rebuilds_advice(self, remaining: tuple[str, ...]) -> str:
        commands = ", ".join(f"quorate reinit {self.subject} {name}" for name in remaining)
        return f"The group serves the restored data. To finish: {commands}, quorate backup run {self.subject}"

    # ------------------------------------------------------------------ steps

    async def confirm(self, context: JobContext[R]) -> None:
        context.event(await self.describe_staged(context))
        restored_wall_s = context.results.restored_wall_s
        assert restored_wall_s is not None
        await context.wait_for_confirmation(
            f"Replace the data of {self.subject}? All writes after {format_time(restored_wall_s)} are discarded, and clients are"
            " disconnected. Each member keeps its present data in another directory."
        )

    async def pause(self, context: JobContext[R]) -> None:
        await self.wait_for_group_state(context)
        # Wait, so that a node's brief absence does not discard the staged data.
        async for _ in Polling(None, POLL_S):
            if not (obstacle := self._refusal_reason(self._recovery_request(context.results))):
                break
            context.progress(f"waiting: {obstacle}")
        if not self.record.paused:
            context.record(replace(context.results, has_paused=True))
            await context.save()
        await self._pause_or_resume(context, IntentKind.PAUSE, f"restore {context.job.identity}")

    async def resume(self, context: JobContext[R]) -> None:
        if context.results.has_paused:
            await self.wait_for_group_state(context)
            await self._pause_or_resume(context, IntentKind.RESUME, f"restore {context.job.identity}")

    async def swap(self, context: JobContext[R]) -> None:
        await self.wait_for_group_state(context)
        if self._is_recovered(context.results):
            return
        if not self.record.paused:
            await self._pause_or_resume(context, IntentKind.PAUSE, f"restore {context.job.identity}")
            await context.wait_until(lambda: self.record.paused, "the pause")
        context.record(replace(context.results, epoch=context.results.epoch or self.record.epoch))
        await context.save()

        def on_stop() -> None:
            context.record(replace(context.results, stopped_wall_s=context.results.stopped_wall_s or self.host.clock.wall_s()))

        await context.ensure_owner()
        await self.replace_data(context, on_stop)
        await self._record_kept_data(context)

    async def recover(self, context: JobContext[R]) -> None:
        node = context.results.node
        await self._run_order(context, lambda: self._recovery_request(context.results), lambda: self._is_recovered(context.results))
        await context.wait_until(lambda: self.view.service.state is ServiceState.PRIMARY, f"the promotion of {node}")
        outage_s = max(0.0, self.host.clock.wall_s() - (context.results.stopped_wall_s or self.host.clock.wall_s()))
        context.record(replace(context.results, outage_s=round(outage_s, 1)))
        context.event(f"{node} is the primary with the restored data, after {outage_s:.1f} s without one")
        self._conclude(context)

    async def rebuild(self, context: JobContext[R]) -> None:
        def has_joined() -> bool:
            return self.view.joined_epoch >= (self._recovered_epoch(context.results) or math.inf) and self.view.service.receiving

        await context.wait_until(lambda: self._has_group_state() and self._recovered_epoch(context.results) is not None, "the new leader")
        await self._record_kept_data(context)
        await self._run_order(context, lambda: OrderRequest(OrderKind.REINIT, self.host.node), has_joined)

    async def verify(self, context: JobContext[R]) -> None:
        await self.wait_for_group_state(context)
        result = await self._group_request(context).verify(f"{self.subject} was restored")
        if result.outcome is not IntentOutcome.DONE:
            raise JobFailed(result.sentence)

    # ------------------------------------------------------------------ access to the group

    async def wait_for_group_state(self, context: JobContext[R]) -> None:
        """Wait until `view` and `record` are available, which they are not just after the agent has started."""
        await context.wait_until(self._has_group_state, "the state of the group")

    def _has_group_state(self) -> bool:
        loop = self.host.loops[self.subject]
        return loop.decision is not None and loop.view is not None and loop.view.lease.record is not None

    @property
    def view(self) -> View:
        view = self.host.loops[self.subject].view
        if view is None:
            raise JobFailed(f"{self.host.node} has not evaluated {self.subject} yet")
        return view

    @property
    def record(self) -> LeaseRecord:
        record = self.view.lease.record
        if record is None:
            raise JobFailed(f"{self.host.node} cannot read the lease of {self.subject}")
        return record

    def _recovered_epoch(self, results: R) -> int | None:
        """Return the epoch in which the group adopted the restored data, or None if it has not done so.

        It does not matter whether this job or an operator ran the recovery.
        """
        since = math.inf if results.epoch is None else results.epoch
        return next(
            (
                override.epoch
                for override in self.record.overrides
                if override.epoch > since and override.copy_all and override.node == results.node
            ),
            None,
        )

    def _is_recovered(self, results: R) -> bool:
        """Return whether the group has adopted the restored data. Raise JobFailed if an operator has gone back to the replaced data."""
        if self._recovered_epoch(results) is not None:
            return True
        if (
            results.epoch is not None
            and self.record.epoch > results.epoch
            and self.record.holder != results.node
            and not self.record.paused
        ):
            raise JobFailed(f"{self.record.holder} has become the leader with the present data, so the restore was abandoned")
        return False

    async def _record_kept_data(self, context: JobContext[R]) -> None:
        if not any(location.startswith(f"{self.host.node}:") for location in context.results.kept):
            kept = f"{self.host.node}:{await self.keep_data(context)}"
            context.record(replace(context.results, kept=(*context.results.kept, kept)))
            self._conclude(context)
            await context.save()

    def _conclude(self, context: JobContext[R]) -> None:
        results = context.results
        outage = () if results.outage_s is None else (f"time without a primary: {results.outage_s:.1f} s",)
        kept = (f"replaced data, to delete when you no longer need it: {location}" for location in results.kept)
        absent = (
            f"{name} stays read-only with its old data when it returns. To delete that and rebuild it: quorate reinit {self.subject} {name}"
            for name in self.assumed_down
            if name in self.host.configuration.groups[self.subject].members
        )
        context.conclude(f"{self.subject} was restored to {format_time(results.restored_wall_s or 0)}", (*outage, *kept, *absent))

    async def _run_order(self, context: JobContext[R], build_request: Callable[[], OrderRequest], is_done: Callable[[], bool]) -> None:
        """Submit the recovery or rebuild order from `build_request` as soon as it is accepted, and wait for it to finish.

        An order can fail, for example when an agent restarts, so it is attempted up to ORDER_ATTEMPTS times before JobFailed is raised.
        Nothing more is submitted once `is_done` returns True. The step's time limit applies.
        """
        await self.wait_for_group_state(context)
        failures = 0
        async for _ in Polling(None, POLL_S):
            if is_done():
                return
            request = build_request()
            order = await self._try_submit_order(context, request)
            if order is None:
                self._report_rebuild(context)
                continue
            context.progress(f"running `{request.command_line(self.subject)}`")
            order = await self.host.groups.wait_for_order(self.subject, order, lambda: self._report_rebuild(context))
            if order.outcome is IntentOutcome.DONE:
                return
            failures += 1
            if failures >= ORDER_ATTEMPTS:
                raise JobFailed(f"`{request.command_line(self.subject)}` has failed: {order.sentence}")
            context.event(f"repeating `{request.command_line(self.subject)}`, which has failed: {order.sentence}")

    async def _try_submit_order(self, context: JobContext[R], request: OrderRequest) -> Order | None:
        groups = self.host.groups
        try:
            await context.ensure_owner()
            planned = groups.plan(self.subject, request)
            if planned.order is not None and RejoinMode.REPLACE not in planned.order.modes:
                why = f"restore {context.job.identity}"
                loss_note = f"{request.node} keeps its present data in another directory" if request.kind is OrderKind.REINIT else ""
                return await groups.submit_order(
                    self.subject, request, planned.token, context.job.who, why, accepts_loss=True, loss=loss_note
                )
            obstacle = planned.refusal.sentence if planned.refusal else f"{request.node} has no room for a second copy of the data"
        except CoordinationError as error:
            obstacle = str(error)
        if self.view.service.rebuild is None:
            context.progress(f"waiting: {obstacle}")
        return None

    def _report_rebuild(self, context: JobContext[R]) -> None:
        if (rebuild := self.view.service.rebuild) is not None:
            context.progress(rebuild.phase, rebuild.done_bytes / rebuild.total_bytes if rebuild.total_bytes else None)
