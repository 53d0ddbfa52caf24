"""Runs one check in the current process and enforces its timeout. Used by the scheduler and by the check worker."""

from __future__ import annotations

import asyncio
import traceback
from collections.abc import Collection
from dataclasses import dataclass, replace
from itertools import islice

from agent.monitoring.facts import without_own_secrets
from agent.monitoring.own_secrets import OwnSecrets
from agent.toolkit.security.masking import mask
from agent.toolkit.waiting import wait_for_future
from checks.base import AnyCheck, Result, RunLog, Status
from checks.findings import Cause, alert_only
from checks.measuring import NOTHING_MEASURED, Measured, causes_of, measure

DEADLINE_GRACE_S = 0.25
"""Time after the timeout in which a probe can still report the timeout itself."""
CANCEL_GRACE_S = 0.5
MAX_TRACEBACK = 2000
MAX_TEXT_LENGTH = 8000
MAX_LOG_LINES = 50


@dataclass(frozen=True, slots=True)
class Bug:
    """An unexpected exception in a check. `origin` is its type and source line, which identify repetitions."""

    origin: str
    traceback: str


@dataclass(frozen=True, slots=True)
class Outcome:
    """The result of one run."""

    result: Result
    bug: Bug | None = None
    timed_out: bool = False
    out_of_memory: bool = False
    measured: Measured = NOTHING_MEASURED


class Prober:
    """Runs one check. After a probe ignores its cancellation, no other starts until that probe has ended."""

    def __init__(self, check: AnyCheck, grace_s: float = DEADLINE_GRACE_S) -> None:
        self._grace_s = grace_s
        self.check = check
        self.abandoned = 0
        self._stuck: asyncio.Task[Result] | None = None
        self._secrets = OwnSecrets(check)

    async def run(self, timeout_s: float) -> Outcome:
        self._secrets.read_files_of_plugin()
        outcome = await self._run(timeout_s)
        secrets = self._secrets.current()
        result = without_secrets(outcome.result, secrets)
        if secrets and result.facts is not None:
            result = replace(result, facts=without_own_secrets(result.facts, secrets))
        if secrets and outcome.bug is not None:
            outcome = replace(outcome, bug=replace(outcome.bug, traceback=mask(outcome.bug.traceback, secrets)))
        return outcome if result is outcome.result else replace(outcome, result=result)

    async def _run(self, timeout_s: float) -> Outcome:
        if self._stuck is not None:
            return Outcome(alert_only(Cause.TIMEOUT, "skipped: the previous probe timed out and is still running").result())
        run_log = RunLog()
        probe = asyncio.create_task(self._probe(timeout_s, run_log), name=f"probe {self.check.kind}")
        try:
            await wait_for_future(probe, timeout_s + self._grace_s)
            if not probe.done():
                probe.cancel()
                await wait_for_future(probe, CANCEL_GRACE_S)
        finally:
            if not probe.done():
                probe.cancel()
                self._stuck = probe
                self.abandoned += 1
                probe.add_done_callback(self._on_stuck_probe_done)
        if not probe.done() or probe.cancelled():
            result = Result(
                Status.UNHEALTHY, f"no response within {timeout_s:g} s", timeout_s, log=tuple(run_log.lines), causes=(Cause.TIMEOUT.value,)
            )
            return Outcome(result, timed_out=True)
        if (error := probe.exception()) is not None:
            return error_outcome(error, tuple(run_log.lines))
        result = probe.result()
        if (causes := causes_of(result)) != result.causes or not result.log:
            result = replace(result, log=result.log or tuple(run_log.lines), causes=causes)
        try:
            measured = measure(type(self.check), result.facts, self._secrets.current())
        except Exception as bug:  # noqa: BLE001 - plugin code; the error is logged, and the check's status remains valid
            return replace(error_outcome(bug), result=result)
        return Outcome(result, measured=measured) if run_log.error is None else replace(error_outcome(run_log.error), result=result)

    def cancel(self) -> None:
        """Cancel the probe that timed out earlier, if it ignored its first cancellation and is still running."""
        if self._stuck is not None:
            self._stuck.cancel()

    async def _probe(self, timeout_s: float, run_log: RunLog) -> Result:
        result: object = await self.check.probe(timeout_s, run_log)
        if not isinstance(result, Result):
            raise TypeError(f"probe returned {type(result).__name__}, expected Result")
        return result

    def _on_stuck_probe_done(self, probe: asyncio.Task[Result]) -> None:
        self._stuck = None
        if not probe.cancelled():
            probe.exception()


def without_secrets(result: Result, own: Collection[str] = ()) -> Result:
    """Return the result with its message and log masked. Its facts are masked when they are converted to text."""
    sentence, *log = (mask(str(line)[:MAX_TEXT_LENGTH], own) for line in (result.sentence, *islice(result.log, MAX_LOG_LINES)))
    return result if (sentence, tuple(log)) == (result.sentence, result.log) else replace(result, sentence=sentence, log=tuple(log))


def error_outcome(error: BaseException, log: tuple[str, ...] = ()) -> Outcome:
    """Return the outcome of a run that raised `error`. The message omits the exception's text, which can contain a secret."""
    result = Result(
        Status.UNKNOWN, f"the check failed with an internal error ({type(error).__name__})", log=log, causes=(Cause.INTERNAL_ERROR.value,)
    )
    if isinstance(error, MemoryError):  # formatting a traceback needs memory
        return Outcome(result, out_of_memory=True)
    lines = [f"{frame.f_code.co_filename}:{line}" for frame, line in traceback.walk_tb(error.__traceback__)]
    origin = " ".join((type(error).__name__, *lines[-1:]))
    text = "".join(mask(part[:MAX_TEXT_LENGTH])[: MAX_TRACEBACK // 4] for part in traceback.format_exception(error))
    return Outcome(result, Bug(origin, text[-MAX_TRACEBACK:]))
