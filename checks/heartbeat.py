"""Check that a scheduled job has called /heartbeats/CHECK in time. The agent stores each call in the check's state file."""

from __future__ import annotations

import contextlib
from dataclasses import dataclass
from time import time
from typing import ClassVar, Self

from pydantic import SecretStr, model_validator

from agent.toolkit.codec import CodecError, loads
from agent.toolkit.cron import Cron, TimeZone, surrounding_times
from agent.toolkit.option_types import AbsolutePath, Duration, DurationOrZero
from agent.toolkit.threads import in_thread
from agent.toolkit.units import format_duration, format_elapsed
from checks.base import Check, CheckOptions, Facts, Level, Measurement, Result, RunLog, Unit
from checks.findings import Cause, Finding, healthy, unhealthy, unknown
from checks.network import ProbeFailed
from checks.secret_file import secret_of
from checks.state_file import StateFile, StatefulOptions

MIN_TOKEN_LENGTH = 16
MAX_CLOCK_STEP_S = 300.0
"""If the clock has been set back by more, the age of the last heartbeat is unknown."""


class HeartbeatOptions(StatefulOptions):
    """Options of `type: heartbeat`."""

    period: Duration | None = None
    """The expected time between two heartbeats."""
    schedule: Cron | None = None
    """The job's schedule as five cron fields, instead of `period`."""
    timezone: TimeZone = "UTC"
    """The time zone of the schedule."""
    grace: DurationOrZero = 300.0
    """How late a heartbeat may be. With `schedule`, this must cover the job's run time."""
    token: SecretStr | None = None
    """The token that the job sends. Prefer token_file."""
    token_file: AbsolutePath | None = None
    """A file that contains the token. Reloaded when it changes."""

    @model_validator(mode="after")
    def _validate_combination(self) -> Self:
        if (self.period is None) == (self.schedule is None):
            raise ValueError("expected exactly one of period and schedule")
        if (self.token is None) == (self.token_file is None):
            raise ValueError("expected exactly one of token and token_file; `openssl rand -hex 16` makes a token")
        if self.token is not None and len(self.token) < MIN_TOKEN_LENGTH:
            raise ValueError(f"expected a token of at least {MIN_TOKEN_LENGTH} characters")
        return self

    def current_token(self) -> str:
        """Return the token. Raises ProbeFailed while its file is unusable."""
        token = secret_of("token_file", self.token, self.token_file, grants_access=True)
        assert token is not None
        return token.get_secret_value()


@dataclass(frozen=True, slots=True)
class LastHeartbeat(Facts):
    """The content of the state file. Before the first heartbeat, `exit_code` is None and `wall_s` is when the wait for it began."""

    wall_s: float
    exit_code: int | None = None


def read_last_heartbeat(file: StateFile | None) -> LastHeartbeat | None:
    """Return the content of the file, or None if it is missing or unreadable. This blocks."""
    with contextlib.suppress(OSError, CodecError):
        return None if file is None else loads(LastHeartbeat, file.read())
    return None


MEASUREMENTS: tuple[Measurement[LastHeartbeat], ...] = (
    Measurement(
        "last",
        Unit.TIMESTAMP,
        "When the last heartbeat arrived.",
        lambda f: None if f.exit_code is None else f.wall_s,
        is_key=True,
        title="last heartbeat",
    ),
)


class HeartbeatCheck(Check[HeartbeatOptions]):
    """Evaluates the last heartbeat of one job."""

    kind: ClassVar[str] = "heartbeat"
    options_model: ClassVar[type[CheckOptions]] = HeartbeatOptions
    levels: ClassVar[frozenset[Level]] = frozenset({Level.LIVENESS})
    default_level: ClassVar[Level] = Level.LIVENESS
    measurements = MEASUREMENTS
    asks: ClassVar[str] = "a cron job: whether it has called the agent in time, and has succeeded"
    example: ClassVar[str] = """\
nightly-export:
  type: heartbeat                    # the job calls /heartbeats/nightly-export on this node's API
  on: [pg1]                          # each of these nodes expects its own calls
  period: 1d                         # expected time between two calls
  #schedule: "30 2 * * *"            # or the job's own schedule
  timezone: UTC                      # of the schedule
  grace: 5m                          # how late a call may be; with schedule, it must cover the job's run time
  #token: a-long-random-text         # prefer token_file
  token_file: /etc/quorate/nightly-export.token
"""

    async def probe(self, timeout_s: float, log: RunLog) -> Result:  # noqa: ARG002 - the caller enforces the timeout of a file read
        try:
            self.options.current_token()
        except ProbeFailed as error:
            return error.failure.finding.result()
        last = await in_thread(read_last_heartbeat, self.options.state_file)
        if last is None:
            sentence = "cannot read the last heartbeat; the agent must run on this host, and its state directory must be accessible"
            return unknown(Cause.PROBE_FAILED, sentence).result()
        return evaluate(self.options, last, time()).result(last)


def evaluate(options: HeartbeatOptions, last: LastHeartbeat, wall_s: float) -> Finding:
    """Return the finding for the last heartbeat at the time `wall_s`. Pure."""
    if options.schedule is None:
        assert options.period is not None
        due_wall_s = last.wall_s + options.period
    else:
        due_wall_s = surrounding_times(options.schedule, options.timezone, last.wall_s)[1]
    age = _rounded(wall_s - last.wall_s)
    history = f"no heartbeat has arrived in the first {age}" if last.exit_code is None else f"the last heartbeat arrived {age} ago"
    if last.exit_code:
        return unhealthy(Cause.JOB_FAILED, f"the job reported exit code {last.exit_code}, {age} ago")
    if last.wall_s > wall_s + MAX_CLOCK_STEP_S:
        ahead = _rounded(last.wall_s - wall_s)
        return unhealthy(Cause.HEARTBEAT_MISSED, f"no heartbeat has arrived since this host's clock was set back by at least {ahead}")
    if wall_s > due_wall_s + options.grace:
        return unhealthy(Cause.HEARTBEAT_MISSED, f"a heartbeat was due {_rounded(wall_s - due_wall_s)} ago; {history}")
    if wall_s > due_wall_s:
        return healthy(f"{history}; the next is late, but within the grace period of {format_duration(options.grace)}")
    return healthy(f"{history}; the next is due in {_rounded(due_wall_s - wall_s)}")


def _rounded(seconds: float) -> str:
    return format_elapsed(max(0.0, seconds))
