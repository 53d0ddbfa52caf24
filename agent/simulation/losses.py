"""The invariants `no-silent-loss` and `true-loss-bound`: an override gives up only what an operator confirmed, until `reinit`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from agent.coordination.values import decode
from agent.decision.lease import Override, order_key
from agent.decision.operator.order import DataLoss, Order, OrderKind
from agent.simulation.plan import GROUP

if TYPE_CHECKING:
    from agent.simulation.consul import Commit
    from agent.simulation.host import Host
    from agent.simulation.postgres import Database
    from agent.simulation.world import World

NO_SILENT_LOSS = "no-silent-loss"
TRUE_LOSS_BOUND = "true-loss-bound"


class Losses:
    """The acknowledged writes that operators have given up."""

    def __init__(self, world: World) -> None:
        self._world = world
        self.given_up: set[int] = set()
        self.may_discard: set[str] = set()
        """The members for which a `reinit` was confirmed."""
        self.has_wrong_clock = False
        self._seen_overrides: set[Override] = set()

    def on_order_confirmed(self, order: Order) -> None:
        """Record that an operator has confirmed a plan."""
        if order.request.kind is OrderKind.REINIT:
            self.may_discard.add(order.request.node)
        elif order.request.kind is OrderKind.RECOVER:
            self._world.invariants.end_pause_guarantee()

    def on_override(self, commit: Commit, override: Override, acknowledged: set[int]) -> set[int]:
        """Check a newly committed forced failover or recovery against the operator's order, and return the acknowledged writes it loses."""
        if override in self._seen_overrides:
            return set()
        self._seen_overrides.add(override)
        world = self._world
        entry = commit.before.entries.get(order_key(GROUP, "leader"))
        order = None if entry is None else decode(Order, entry.value)
        chosen = world.hosts[override.node].database
        if order is None or order.outcome is not None or order.request.node != override.node:
            world.invariants.fail(NO_SILENT_LOSS, f"{override.node} took epoch {override.epoch} without an open order")
        assert order is not None
        if order.position is not None and override.position < order.position:
            world.invariants.fail(NO_SILENT_LOSS, f"{override.node} took epoch {override.epoch} with less data than the plan showed")
        missing = acknowledged.difference(chosen.log)
        if order.loss is None:
            self._check_lossless(chosen, missing)
        else:
            self._check_bounds(order.loss, missing)
        self.given_up |= missing
        self.may_discard.clear()
        return missing

    def _check_lossless(self, chosen: Database, missing: set[int]) -> None:
        """Check a plan that showed no loss. A Redis that crashes during the recovery may lose writes that it had not reported."""
        world = self._world
        is_crash_loss = (
            chosen.may_lose_data_on_restart
            and len(missing) <= world.invariants.writes.max_unreported
            and all(missing.isdisjoint(host.database.log) for host in world.members)
        )
        if missing and not is_crash_loss:
            world.invariants.fail(NO_SILENT_LOSS, f"the plan showed no loss, but {chosen.host.name} lacks {len(missing)} writes")

    def _check_bounds(self, loss: DataLoss, missing: set[int]) -> None:
        """Check that the lost writes lie in the period that was shown to the operator.

        That period is calculated on the assumption that the hosts' clocks are set correctly.
        """
        world = self._world
        if not missing or loss.since_wall_s is None or self.has_wrong_clock:
            return
        times_s = [world.replication.written_wall_s[write] - loss.since_wall_s for write in missing]
        if min(times_s) < 0:
            world.invariants.fail(TRUE_LOSS_BOUND, f"a write from {-min(times_s):.1f} s before the time in the plan was lost")
        if loss.lost_s is not None and max(times_s) > loss.lost_s:
            world.invariants.fail(
                TRUE_LOSS_BOUND, f"the plan showed a loss of up to {loss.lost_s:.1f} s, and {max(times_s):.1f} s were lost"
            )

    def on_overwrite(self, host: Host, source: Database) -> None:
        """Check that replacing the data of `host` with that of `source` discards no write that must be kept until `reinit`.

        Writes in files that were set aside are not discarded. A rewind is checked as soon as it begins to write, because even an
        interrupted rewind leaves the data unreadable.
        """
        if not host.database.initialised:
            return
        lost = self.given_up.intersection(host.database.log).difference(source.log, host.database.preserved_writes)
        if lost and host.name not in self.may_discard:
            self._world.invariants.fail(
                NO_SILENT_LOSS, f"{host.name} discarded {len(lost)} writes that the operator had not given up there"
            )
