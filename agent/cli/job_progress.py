"""For commands that start a job: plan it, start it, follow it to its end, and report the result.

Progress goes to standard error and the result to standard output. Ctrl-C only detaches, because the job runs in the agents.
"""

from __future__ import annotations

import sys
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace

import typer

from agent.cli.api_client import ApiClient, Seen
from agent.cli.errors import EXIT_FAILURE, EXIT_INTERRUPTED, EXIT_UNKNOWN, NoAgentReachable, Refused
from agent.cli.operator_requests import group_status, leadership, operator_name, prompt
from agent.cli.options import ClientOptions, Output, echo, echo_json, echo_stderr, require_known
from agent.configuration.group_spec import nodes_sharing_coordinator
from agent.configuration.model import Configuration
from agent.configuration.references.traffic_references import proxy_nodes
from agent.reporting.job_status import JobOutcome, JobPlanStatus, JobStatus
from agent.reporting.seen import job_state
from agent.toolkit.clock import SystemClock
from agent.toolkit.instant import observer_elapsed_s

POLL_S = 0.25
PROGRESS_INTERVAL_S = 2.0
"""The minimum time between two progress lines within a step."""
ROLLOUT_PROGRESS_INTERVAL_S = 10.0
"""Longer for a rollout, whose counts change constantly and end up in the log of a CI job."""
UNREACHABLE_TIMEOUT_S = 120.0
"""How long a command keeps polling while no agent responds."""


def client_for(options: ClientOptions, configuration: Configuration, group: str) -> ApiClient:
    """Return a client for the members and witnesses of the group. Raises UsageError if the group is unknown."""
    require_known("group", group, configuration.groups)
    return options.client(configuration).among((*configuration.groups[group].members, *configuration.groups[group].witnesses))


def split_client(options: ClientOptions, configuration: Configuration, split: str) -> ApiClient:
    """Return a client for the nodes that share a coordinator with the split's proxies. Raises UsageError if the split is unknown."""
    require_known("traffic split", split, configuration.traffic)
    return options.client(configuration).among(nodes_sharing_coordinator(configuration, proxy_nodes(configuration, split)[0]))


@dataclass(frozen=True, slots=True)
class JobCommand:
    """A job as a command requests it, with the client to submit it through."""

    client: ApiClient
    subject: str
    kind: str
    parameters: Mapping[str, object] = field(default_factory=dict)
    output: Output = Output.TABLE
    seen: Seen | None = None

    def for_current_leader(self) -> JobCommand:
        """Return the command for the group as it is now. It is refused if the leader changes while the operator decides."""
        return replace(self, seen=leadership(group_status(self.client, self.subject)))

    def plan(self) -> JobPlanStatus:
        return self.client.post("/api/v1/jobs/plan", self._body(), is_repeatable=True).parsed(JobPlanStatus)

    def dry_run(self) -> None:
        """Print the plan. The exit code is 1 if the job would be refused."""
        plan = self.plan()
        if self.output is Output.JSON:
            echo_json(plan)
        else:
            for line in (*plan.lines, *([f"refused: {plan.refusal}"] if plan.refusal else [])):
                echo(line)
        if plan.refusal:
            raise typer.Exit(EXIT_FAILURE)

    def start(self, reason: str = "", *, is_confirmed: bool = False) -> JobStatus:
        """Start the job, or raise Refused. `is_confirmed` answers the job's confirmation question in advance."""
        identity = SystemClock().nonce()[:8]
        body = {**self._body(), "identity": identity, "confirmed": is_confirmed, "who": operator_name(), "why": reason}
        try:
            job = self.client.post("/api/v1/jobs", body, seen=self.seen, is_repeatable=True).parsed(JobStatus)
        except NoAgentReachable as error:
            raise NoAgentReachable(f"{error}. The job may have started; see: quorate job show {identity}") from None
        echo_stderr(f"started the {self.kind} of {self.subject} as job {identity}")
        return job

    def run(self, reason: str = "", *, detach: bool = False, is_confirmed: bool = False, stops_at_question: bool = False) -> JobStatus:
        """Start the job, follow it, and print the result. Raises typer.Exit unless it succeeds or is left running."""
        job = self.start(reason, is_confirmed=is_confirmed)
        if not detach:
            job = follow(self.client, job, None if stops_at_question else prompt_for_confirmation)
        report(job, self.output)
        return job

    def _body(self) -> dict[str, object]:
        return {"subject": self.subject, "kind": self.kind, "parameters": dict(self.parameters)}


def prompt_for_confirmation(job: JobStatus) -> bool | None:
    """Return whether the operator confirms the job's question, or None if there is no terminal."""
    if not sys.stdin.isatty():
        return None
    echo_stderr(job.question)
    return prompt(f'Type "{job.subject}" to accept this and continue') == job.subject


def confirm_job(client: ApiClient, job: JobStatus) -> JobStatus:
    """Answer the question that this status of the job has, and no other."""
    path = f"/api/v1/jobs/{job.identity}"
    return client.post(f"{path}/confirm", {"who": operator_name()}, seen=Seen(job_state(job), path), is_repeatable=True).parsed(JobStatus)


def follow(
    client: ApiClient, job: JobStatus, answer: Callable[[JobStatus], bool | None] | None, after_event: int = 0, *, detaches: bool = True
) -> JobStatus:
    """Print the job's progress until the job ends or needs a confirmation that `answer` does not give, and return its last status.

    An unconfirmed job keeps waiting after this function has returned.

    If `detaches` is true, Ctrl-C exits the command and leaves the job running. Otherwise the interrupt propagates to the caller.
    """
    watcher = _JobWatcher(client, job, after_event)
    try:
        return watcher.follow(answer)
    except KeyboardInterrupt, typer.Abort:
        if not detaches:
            raise
        if watcher.job.question:
            echo_stderr(f"\nThe job is still waiting, and no backup runs meanwhile. To continue: quorate job confirm {job.identity}")
        else:
            echo_stderr(f"\nThe job continues. To follow it: quorate job show {job.identity} --follow")
        echo_stderr(f"To stop it: quorate job abort {job.identity}")
        raise typer.Exit(EXIT_INTERRUPTED) from None


class _JobWatcher:
    def __init__(self, client: ApiClient, job: JobStatus, after_event: int) -> None:
        self._client = client
        self.job = job
        self._clock = SystemClock()
        self._path = f"/api/v1/jobs/{job.identity}"
        self._last_response_at = self._clock.now()
        self._printed_at = self._last_response_at
        self._last_event = after_event
        self._last_line = ""

    def follow(self, answer: Callable[[JobStatus], bool | None] | None) -> JobStatus:
        while True:
            self._show()
            if self.job.outcome is not None:
                return self.job
            if self.job.question:
                if answer is None or not answer(self.job):
                    return self.job
                self.job = confirm_job(self._client, self.job)
                self._last_response_at = self._clock.now()
            time.sleep(POLL_S)
            self._read()

    def _read(self) -> None:
        try:
            response = self._client.get(self._path)
        except (NoAgentReachable, Refused) as error:
            if isinstance(error, Refused) or observer_elapsed_s(self._last_response_at, self._clock.now()) > UNREACHABLE_TIMEOUT_S:
                raise NoAgentReachable(f"{error}. The job's result is unknown; see: quorate job show {self.job.identity}") from None
            self._print(str(error))
            return
        self.job = response.parsed(JobStatus)
        self._last_response_at = self._clock.now()
        self._client = self._client.preferring(response.node)

    def _show(self) -> None:
        job = self.job
        for event in job.events:
            if event.number > self._last_event:
                echo_stderr(f"  {event.node}: {event.sentence}")
                self._last_event = event.number
                self._printed_at = self._clock.now()
        if job.outcome is None and job.activity != job.step:
            self._print(replace(job, sentence=job.progress or job.sentence).activity)

    def _print(self, line: str) -> None:
        interval_s = ROLLOUT_PROGRESS_INTERVAL_S if self.job.kind == "rollout" else PROGRESS_INTERVAL_S
        if line != self._last_line and observer_elapsed_s(self._printed_at, self._clock.now()) >= interval_s:
            echo_stderr(f"    {line}")
            self._last_line = line
            self._printed_at = self._clock.now()


def report(job: JobStatus, output: Output, expected: JobOutcome = JobOutcome.SUCCEEDED) -> None:
    """Print the result. Raises typer.Exit if the job ended with an outcome other than `expected`, or was not fully undone."""
    if output is Output.JSON:
        echo_json(job)
    else:
        for line in result_lines(job):
            echo(line)
    if job.outcome not in (None, expected) or job.has_undo_failed:
        raise typer.Exit(EXIT_UNKNOWN if job.outcome is JobOutcome.UNDECIDED else EXIT_FAILURE)


def result_lines(job: JobStatus) -> list[str]:
    """Return lines that describe how the job ended, or what it is doing and what the operator can do."""
    if job.outcome is None:
        lines = [f"job {job.identity} is running{f' on {job.node}' if job.node else ''}: {job.activity}", *job.report]
        if job.question:
            lines += [job.question, f"To continue: quorate job confirm {job.identity}", f"To cancel: quorate job abort {job.identity}"]
    else:
        lines = [job.result, *job.report]
    return [*lines, *([job.way_back] if job.way_back else [])]
