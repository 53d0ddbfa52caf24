"""The kinds of job, by engine. A kind's module is imported when it is first used."""

from __future__ import annotations

from collections.abc import Mapping

TRAFFIC = "traffic"
"""Used instead of an engine name for the jobs of a traffic split."""
KINDS: Mapping[tuple[str, str], str] = {
    ("restart", "postgres"): "agent.jobs.restart:Restart",
    ("restart", "redis"): "agent.jobs.restart:Restart",
    ("restart", "service"): "agent.jobs.restart:Restart",
    ("rolling-restart", "postgres"): "agent.jobs.rolling_restart:RollingRestart",
    ("rolling-restart", "redis"): "agent.jobs.rolling_restart:RollingRestart",
    ("rollout", TRAFFIC): "agent.jobs.rollouts.job:Rollout",
    # Backups
    ("backup", "postgres"): "agent.jobs.backups.postgres:PostgresBackup",
    # Restores
    ("restore", "postgres"): "agent.jobs.restores.postgres:PostgresRestore",
    ("dump", "postgres"): "agent.jobs.restores.postgres_dump:PostgresDump",
    ("restore-drill", "postgres"): "agent.jobs.restores.postgres_drill:PostgresRestoreDrill",
    # Failover drills
    ("switchover-drill", "postgres"): "agent.jobs.drills.failover:SwitchoverDrill",
    ("switchover-drill", "redis"): "agent.jobs.drills.failover:SwitchoverDrill",
    ("switchover-drill", "service"): "agent.jobs.drills.failover:SwitchoverDrill",
    ("switchover-drill", "sentinel"): "agent.jobs.drills.failover:SwitchoverDrill",
    ("kill-drill", "postgres"): "agent.jobs.drills.failover:KillDrill",
    ("kill-drill", "redis"): "agent.jobs.drills.failover:KillDrill",
    ("kill-drill", "service"): "agent.jobs.drills.failover:KillDrill",
    ("site-drill", "postgres"): "agent.jobs.drills.site:SiteDrill",
    ("site-drill", "redis"): "agent.jobs.drills.site:SiteDrill",
    ("site-drill", "service"): "agent.jobs.drills.site:SiteDrill",
    ("rehearsal-drill", "postgres"): "agent.jobs.drills.rehearsal:Rehearsal",
    ("rehearsal-drill", "redis"): "agent.jobs.drills.rehearsal:Rehearsal",
    ("rehearsal-drill", "service"): "agent.jobs.drills.rehearsal:Rehearsal",
    # Redis
    ("backup", "redis"): "agent.jobs.backups.redis:RedisBackup",
    ("restore", "redis"): "agent.jobs.restores.redis:RedisRestore",
    ("restore-drill", "redis"): "agent.jobs.restores.redis_drill:RedisRestoreDrill",
}
"""Maps a kind's name and an engine to the class that implements the job."""
