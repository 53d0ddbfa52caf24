"""The kinds of job, by engine. A kind's module is imported when it is first used."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Any

lazy from agent.jobs.backups.postgres import PostgresBackup
lazy from agent.jobs.backups.redis import RedisBackup
lazy from agent.jobs.contract import JobKind
lazy from agent.jobs.drills.failover import KillDrill, SwitchoverDrill
lazy from agent.jobs.drills.rehearsal import Rehearsal
lazy from agent.jobs.drills.site import SiteDrill
lazy from agent.jobs.restart import Restart
lazy from agent.jobs.restores.postgres import PostgresRestore
lazy from agent.jobs.restores.postgres_drill import PostgresRestoreDrill
lazy from agent.jobs.restores.postgres_dump import PostgresDump
lazy from agent.jobs.restores.redis import RedisRestore
lazy from agent.jobs.restores.redis_drill import RedisRestoreDrill
lazy from agent.jobs.rolling_restart import RollingRestart
lazy from agent.jobs.rollouts.job import Rollout

TRAFFIC = "traffic"
"""Used instead of an engine name for the jobs of a traffic split."""
KINDS: Mapping[tuple[str, str], Callable[[], type[JobKind[Any, Any]]]] = {
    ("restart", "postgres"): lambda: Restart,
    ("restart", "redis"): lambda: Restart,
    ("restart", "service"): lambda: Restart,
    ("rolling-restart", "postgres"): lambda: RollingRestart,
    ("rolling-restart", "redis"): lambda: RollingRestart,
    ("rollout", TRAFFIC): lambda: Rollout,
    # Backups
    ("backup", "postgres"): lambda: PostgresBackup,
    # Restores
    ("restore", "postgres"): lambda: PostgresRestore,
    ("dump", "postgres"): lambda: PostgresDump,
    ("restore-drill", "postgres"): lambda: PostgresRestoreDrill,
    # Failover drills
    ("switchover-drill", "postgres"): lambda: SwitchoverDrill,
    ("switchover-drill", "redis"): lambda: SwitchoverDrill,
    ("switchover-drill", "service"): lambda: SwitchoverDrill,
    ("switchover-drill", "sentinel"): lambda: SwitchoverDrill,
    ("kill-drill", "postgres"): lambda: KillDrill,
    ("kill-drill", "redis"): lambda: KillDrill,
    ("kill-drill", "service"): lambda: KillDrill,
    ("site-drill", "postgres"): lambda: SiteDrill,
    ("site-drill", "redis"): lambda: SiteDrill,
    ("site-drill", "service"): lambda: SiteDrill,
    ("rehearsal-drill", "postgres"): lambda: Rehearsal,
    ("rehearsal-drill", "redis"): lambda: Rehearsal,
    ("rehearsal-drill", "service"): lambda: Rehearsal,
    # Redis
    ("backup", "redis"): lambda: RedisBackup,
    ("restore", "redis"): lambda: RedisRestore,
    ("restore-drill", "redis"): lambda: RedisRestoreDrill,
}
"""Maps a kind's name and an engine to a function that imports the class that implements the job, so call it in a thread."""
