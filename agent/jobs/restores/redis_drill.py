"""The job `restore-drill` for Redis: load the newest snapshot into a temporary server, and compare the number of keys."""

from __future__ import annotations

from dataclasses import dataclass, replace

from actions.disk_space import OutOfSpace
from actions.memory import OutOfMemory
from actions.redis.restore_choice import Search
from agent.configuration.sections.drills import Drills
from agent.engines.redis.backups import restic_of
from agent.jobs.backups.redis import STEP_TIMEOUT_S
from agent.jobs.contract import JobContext, JobFailed, JobKind, JobRefused, JobUndecided, Plan
from agent.jobs.record import Step
from agent.jobs.restores import drill_rules
from agent.jobs.restores.drill_rules import Parameters
from agent.jobs.restores.redis_source import find_source
from agent.jobs.restores.redis_staging import job_stage, require_backups
from agent.jobs.restores.scratch import file_system_bytes
from agent.reporting.job_status import JobOutcome
from agent.toolkit.instant import observer_elapsed_s
from agent.toolkit.text import pluralise, size_text
from agent.toolkit.threads import in_thread


@dataclass(frozen=True, slots=True)
class Results:
    """The settings of the drill, and its measurements, which are None until they have been made."""

    rto_objective_s: float
    rpo_objective_s: float
    node: str
    directory: str | None
    """For the report. The step reads it from its own node's configuration."""
    repo: int
    backup: str = ""
    size_bytes: int | None = None
    keys: int | None = None
    rto_s: float | None = None
    rpo_s: float | None = None


class RedisRestoreDrill(JobKind[Parameters, Results]):
    """Test a Redis restore on a replica's host, or on the only member if there is no replica."""

    parameters_type = Parameters
    results_type = Results
    step_names = ("restore",)

    async def plan(self, *, is_scheduled: bool) -> Plan[Results]:
        count = require_backups(self.host, self.subject, self.parameters.repo)
        section = self.host.configuration.groups[self.subject]
        document = self.host.status()
        status = self.host.group(self.subject)
        drills = section.drills or Drills()
        objectives = section.objectives.restore
        node = drill_rules.choose_node(self.subject, status, section.members, document.gates, drills.only_while, is_scheduled)
        number = self.parameters.repo or (drill_rules.last_tested(document.jobs, self.subject) % count + 1 if is_scheduled else 1)
        results = Results(objectives.rto, objectives.rpo, node, drill_rules.directory_text(drills.restore), number)
        title = f"load the newest snapshot of repository {number} on {node}, and count its keys"
        return Plan((Step("restore", title, node, STEP_TIMEOUT_S, if_unclaimed=JobOutcome.UNDECIDED),), results)

    async def restore(self, context: JobContext[Results]) -> None:
        settings = drill_rules.settings_of(self.host.configuration.groups[self.subject])
        context.record(replace(context.results, directory=drill_rules.directory_text(settings)))
        clock = self.host.clock
        results = context.results
        restic = await in_thread(restic_of, self.host.configuration, self.subject, self.host.node)
        started = clock.now()
        started_wall_s = clock.wall_s()
        parent = settings.dir or restic.instance.data_dir
        total_bytes = await file_system_bytes(parent, self.host.node)
        snapshot = (await find_source(self.host.configuration, restic, Search(results.repo), context.event)).snapshot
        rpo_s = round(max(0.0, started_wall_s - snapshot.wall_s), 2)
        context.record(replace(results, backup=snapshot.label, size_bytes=snapshot.size_bytes, rpo_s=rpo_s))

        def progress(text: str, fraction: float | None) -> None:
            if len(self.host.configuration.groups[self.subject].members) > 1 and self.subject in self.host.groups.led_by(self.host.node):
                raise JobUndecided(f"the drill was ended because {self.host.node} has become the leader")
            context.progress(text, fraction)

        stage = await job_stage(context, restic, parent)
        try:
            await stage.fetch(results.repo, snapshot, progress, copies=1, reserve_bytes=total_bytes // 10)
            expired = await stage.load(snapshot, progress)
            rto_s = round(observer_elapsed_s(started, clock.now()), 2)
        except (OutOfSpace, OutOfMemory) as error:
            raise JobRefused(f"on {self.host.node}, {error}") from error
        finally:
            await stage.discard()
        context.record(replace(context.results, keys=snapshot.keys, rto_s=rto_s))
        missed, lines = drill_rules.verdict(rto_s, results.rto_objective_s, rpo_s, results.rpo_objective_s)
        restored = f"snapshot {snapshot.label} ({size_text(snapshot.size_bytes)}) from repository {results.repo} was restored"
        context.conclude(f"{restored} on {results.node}; verified: {pluralise(snapshot.keys, 'key')}, {expired} of them expired", lines)
        if missed:
            advice = ". Take snapshots more often, or raise objectives.restore.rpo" if rpo_s > results.rpo_objective_s else ""
            raise JobFailed(f"{restored}, but {missed}{advice}")
