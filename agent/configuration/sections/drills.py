"""The `objectives` and `drills` sections of a group."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from agent.configuration.section import Name, Section
from agent.configuration.sections.client import Client
from agent.configuration.sections.objective import Percentage
from agent.configuration.sections.schedules import Scheduled
from agent.decision.group import Durability
from agent.toolkit.option_types import AbsolutePath, Duration, DurationOrZero

ASYNC_RPO_S = 5.0


class FailoverObjectives(Section):
    """Objectives for a failover or switchover."""

    rto: Duration = 30.0
    """Recovery time objective: the longest acceptable time without writes."""
    rpo: DurationOrZero | None = None
    """Recovery point objective: the longest acceptable period of lost writes. Default: 0s if `durability` is sync, otherwise 5s."""

    def rpo_s(self, durability: Durability) -> float:
        if self.rpo is not None:
            return self.rpo
        return 0.0 if durability is Durability.SYNC else ASYNC_RPO_S


class RestoreObjectives(Section):
    """Objectives for a restore from a backup."""

    rto: Duration = 900.0
    """Recovery time objective: the longest acceptable duration of a restore."""
    rpo: Duration = 300.0
    """Recovery point objective: the longest acceptable time until a write is in the repository."""


class Objectives(Section):
    """The objectives with which `quorate uptime`, drills and the backup check compare their measurements."""

    availability: Percentage | None = None
    """Share of the time in which the group must accept writes, such as 99.9%. Default: none."""
    failover: FailoverObjectives = FailoverObjectives()
    """Objectives for a failover or switchover."""
    restore: RestoreObjectives = RestoreObjectives()
    """Objectives for a restore from a backup."""


class SwitchoverDrill(Scheduled):
    """Switch over to another member, and measure the outage as a client."""


class KillDrill(Scheduled):
    """Kill the leader's service, and measure the outage and the lost writes as a client."""

    allow_data_loss: bool = False
    """Allow the drill although replication is asynchronous, so that real writes can be lost."""


class RehearsalDrill(Scheduled):
    """Test that each other site could take over, without changing anything."""


class RestoreDrill(Scheduled):
    """Restore the newest backup into a temporary directory, and verify it."""

    dir: AbsolutePath | None = None
    """Directory for the restored copy. Default: the parent of the data directory; for Redis, the data directory."""
    database: Annotated[str, Field(min_length=1, max_length=63)] = "postgres"
    """Postgres: the database in which `sql` runs."""
    sql: Annotated[str, Field(min_length=1, max_length=4096)] | None = None
    """Postgres: a query that must return true on the restored copy."""


class Drills(Section):
    """Drills, which run by command or on a schedule."""

    client: Client | None = None
    """The connection through which drills write. Default: the group's `client`, or else, for Postgres and Redis, the members."""
    only_while: Name | None = None
    """A gate that must be open for a drill to start."""
    switchover: SwitchoverDrill = SwitchoverDrill()
    """The switchover drill."""
    kill: KillDrill = KillDrill()
    """The kill drill."""
    restore: RestoreDrill = RestoreDrill()
    """The restore drill. Requires `backups`."""
    rehearsal: RehearsalDrill = RehearsalDrill()
    """The rehearsal of a site's loss. Requires `sites`."""
