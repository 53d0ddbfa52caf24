"""`quorate drill --site`: one job for each group, all at the same time. None is started unless the guards of all groups hold."""

from __future__ import annotations

import sys
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Self

import typer

from agent.cli.errors import EXIT_FAILURE, EXIT_UNKNOWN, NoAgentReachable, Refused
from agent.cli.job_progress import JobCommand, client_for, follow, result_lines
from agent.cli.operator_requests import confirm
from agent.cli.options import ClientOptions, Output, echo, echo_json, echo_stderr
from agent.configuration.site_choice import groups_for_site
from agent.reporting.job_status import JobOutcome, JobStatus


@dataclass(frozen=True, slots=True)
class SiteDrill:
    """The jobs that one command requests."""

    site: str
    commands: tuple[JobCommand, ...]
    output: Output

    @classmethod
    def of(cls, options: ClientOptions, site: str, group: str | None, parameters: Mapping[str, object]) -> Self:
        """Create the drill for the groups that `quorate switchover --site` would move. Raises UsageError."""
        configuration = options.configuration()
        parameters = {**parameters, "site": site}
        names = groups_for_site(configuration, site, group)
        return cls(
            site,
            tuple(JobCommand(client_for(options, configuration, name), name, "site-drill", parameters) for name in names),
            options.output,
        )

    def dry_run(self) -> None:
        """Print the plans. The exit code is 1 if any group would be refused."""
        plans = [command.plan() for command in self.commands]
        lines = {plan.subject: [*plan.lines, *([f"refused: {plan.refusal}"] if plan.refusal else [])] for plan in plans}
        self._print({"plans": plans}, lines)
        if any(plan.refusal for plan in plans):
            raise typer.Exit(EXIT_FAILURE)

    def run(self, reason: str, *, yes: bool, detach: bool) -> None:
        """Start and follow the drills. Raises Refused, or typer.Exit unless all jobs succeed or are left running."""
        self._require_acceptable_plans()
        commands = self.commands
        if not yes:
            commands = tuple(command.for_current_leader() for command in commands)
            self._confirm()
            self._require_acceptable_plans()
        jobs = self._start(commands, reason)
        if not detach:
            jobs = [self._follow(command, job) for command, job in zip(self.commands, jobs, strict=True)]
        self._print({"jobs": jobs}, {job.subject: result_lines(job) for job in jobs})
        if failures := {job.outcome for job in jobs} - {None, JobOutcome.SUCCEEDED}:
            raise typer.Exit(EXIT_UNKNOWN if failures == {JobOutcome.UNDECIDED} else EXIT_FAILURE)

    def _require_acceptable_plans(self) -> None:
        plans = [command.plan() for command in self.commands]
        if refusals := [f"{plan.subject}: {plan.refusal}" for plan in plans if plan.refusal]:
            raise Refused(". ".join(("nothing was changed", *refusals)))

    def _confirm(self) -> None:
        groups = ", ".join(command.subject for command in self.commands)
        if not sys.stdin.isatty():
            raise Refused(f"this drill interrupts {groups} twice (clients are disconnected). To run it without a terminal, add --yes")
        if not confirm(f"Move {groups} to site {self.site} and back? Clients are disconnected twice."):
            raise Refused("cancelled")

    def _start(self, commands: Sequence[JobCommand], reason: str) -> list[JobStatus]:
        jobs: list[JobStatus] = []
        try:
            for command in commands:
                jobs.append(command.start(reason))  # noqa: PERF401 - a failure must keep the jobs that have started
        except Refused, NoAgentReachable:
            for job in jobs:
                echo_stderr(f"The drill of {job.subject} continues. To stop it: quorate job abort {job.identity}")
            raise
        return jobs

    def _follow(self, command: JobCommand, job: JobStatus) -> JobStatus:
        echo_stderr(f"{job.subject}:")
        try:
            return follow(command.client, job, None)
        except typer.Exit:
            if len(self.commands) > 1:
                echo_stderr("The drills of the other groups continue too. See: quorate job list")
            raise

    def _print(self, document: Mapping[str, object], lines: Mapping[str, Sequence[str]]) -> None:
        if self.output is Output.JSON:
            echo_json({"site": self.site, **document})
            return
        for group, group_lines in lines.items():
            for line in (f"{group}:", *(f"  {text}" for text in group_lines)):
                echo(line)
