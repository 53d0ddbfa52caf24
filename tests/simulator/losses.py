"""The invariants `no-silent-loss` and `true-loss-bound`: an override gives up only what an operator confirmed, until `reinit`."""

from agent.coordination.values import decode
from agent.decision.lease import Override, order_key
from agent.decision.operator.order import DataLoss, Order
from tests.simulator.cluster import Cluster
from tests.simulator.consul import Commit
from tests.simulator.plan import GROUP
from tests.simulator.postgres import Database
from tests.simulator.writes import Writes

NO_SILENT_LOSS = "no-silent-loss"
TRUE_LOSS_BOUND = "true-loss-bound"


class Losses:
    """Checks the overrides, and the rebuilds after them."""

    def __init__(self, cluster: Cluster, writes: Writes) -> None:
        self._cluster = cluster
        self._writes = writes
        self.may_discard: set[str] = set()
        """The members for which a `reinit` was confirmed."""
        self.has_wrong_clock = False
        self._seen_overrides: set[Override] = set()

    def on_override(self, commit: Commit, override: Override, acknowledged: set[int]) -> set[int]:
        """Check a newly committed forced failover or recovery against the operator's order, and return the acknowledged writes it loses."""
        if override in self._seen_overrides:
            return set()
        self._seen_overrides.add(override)
        cluster = self._cluster
        entry = commit.before.entries.get(order_key(GROUP, "leader"))
        order = None if entry is None else decode(Order, entry.value)
        chosen = cluster.hosts[override.node].database
        if order is None or order.outcome is not None or order.request.node != override.node:
            cluster.fail(NO_SILENT_LOSS, f"{override.node} took epoch {override.epoch} without an open order")
        assert order is not None
        if order.position is not None and override.position < order.position:
            cluster.fail(NO_SILENT_LOSS, f"{override.node} took epoch {override.epoch} with less data than the plan showed")
        missing = acknowledged.difference(chosen.log)
        if order.loss is None:
            self._check_lossless(chosen, missing)
        else:
            self._check_bounds(order.loss, missing)
        self._writes.given_up |= missing
        self.may_discard.clear()
        return missing

    def _check_lossless(self, chosen: Database, missing: set[int]) -> None:
        """Check a plan that showed no loss. A Redis that crashes during the recovery may lose writes that it had not reported."""
        cluster = self._cluster
        is_crash_loss = (
            chosen.may_lose_data_on_restart
            and len(missing) <= self._writes.max_unreported
            and all(missing.isdisjoint(host.database.log) for host in cluster.members)
        )
        if missing and not is_crash_loss:
            cluster.fail(NO_SILENT_LOSS, f"the plan showed no loss, but {chosen.host.name} lacks {len(missing)} writes")

    def _check_bounds(self, loss: DataLoss, missing: set[int]) -> None:
        """Check that the lost writes lie in the period that was shown to the operator.

        That period is calculated on the assumption that the hosts' clocks are set correctly.
        """
        cluster = self._cluster
        if not missing or loss.since_wall_s is None or self.has_wrong_clock:
            return
        times_s = [cluster.written_wall_s[write] - loss.since_wall_s for write in missing]
        if min(times_s) < 0:
            cluster.fail(TRUE_LOSS_BOUND, f"a write from {-min(times_s):.1f} s before the time in the plan was lost")
        if loss.lost_s is not None and max(times_s) > loss.lost_s:
            cluster.fail(TRUE_LOSS_BOUND, f"the plan showed a loss of up to {loss.lost_s:.1f} s, and {max(times_s):.1f} s were lost")

    def on_overwrite(self, database: Database, source: Database) -> None:
        """Check that replacing the data of `database` with that of `source` discards no write that must be kept until `reinit`.

        Writes in files that were set aside are not discarded. A rewind is checked as soon as it begins to write, because even an
        interrupted rewind leaves the data unreadable.
        """
        if not database.initialised:
            return
        lost = self._writes.given_up.intersection(database.log).difference(source.log, database.preserved_writes)
        if lost and database.host.name not in self.may_discard:
            self._cluster.fail(
                NO_SILENT_LOSS, f"{database.host.name} discarded {len(lost)} writes that the operator had not given up there"
            )
