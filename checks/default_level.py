"""Lets a check know that its level was not configured, and lets Traefik's fall back to liveness."""

from __future__ import annotations

import time
from abc import abstractmethod
from dataclasses import replace
from typing import Self, TypeVar

from pydantic import PrivateAttr

from checks.base import CheckOptions, Level, Result, RunLog, Status
from checks.findings import Cause
from checks.network import ProbeFailed, Progress, TargetCheck, run_probe

RETRY_AFTER_S = 60.0
"""A rejected query is not repeated for this long, because the server may log each one."""
_REJECTIONS = frozenset({Cause.PERMISSION_DENIED, Cause.ENDPOINT_NOT_FOUND, Cause.SERVER_ERROR})


class DefaultLevelOptions(CheckOptions):
    """Options that record whether the check has its type's default level. A reload notices a change of it like any other option."""

    _has_default_level: bool = PrivateAttr(default=False)

    @property
    def has_default_level(self) -> bool:
        return self._has_default_level

    def at_default_level(self) -> Self:
        """Return a copy of these options that records that the check's level is the default rather than a configured value."""
        options = self.model_copy()
        options._has_default_level = True  # noqa: SLF001 - of the same class
        return options


DefaultLevelOptionsT = TypeVar("DefaultLevelOptionsT", bound=DefaultLevelOptions)


class FallbackCheck(TargetCheck[DefaultLevelOptionsT]):
    """At its default level, it tests only liveness while the target rejects the deeper queries, and says so in its message."""

    _rejection = ""
    _retry_at_s = 0.0

    @abstractmethod
    async def _probe_liveness(self, progress: Progress) -> Result:
        """Probe at the level liveness. Raises ProbeFailed."""

    async def probe(self, timeout_s: float, log: RunLog) -> Result:
        if not self.options.has_default_level:
            return await super().probe(timeout_s, log)
        progress = Progress(log, timeout_s=timeout_s)
        return await run_probe(self._target_name, timeout_s, progress, self._probe_or_fall_back(progress))

    async def _probe_or_fall_back(self, progress: Progress) -> Result:
        if time.monotonic() >= self._retry_at_s:
            try:
                return await self._probe_target(progress)
            except ProbeFailed as error:
                if error.failure.finding.cause not in _REJECTIONS:
                    raise
                self._rejection = error.failure.sentence
        result = await self._probe_liveness(progress)
        if result.status is not Status.HEALTHY:
            return result
        if time.monotonic() >= self._retry_at_s:
            self._retry_at_s = time.monotonic() + RETRY_AFTER_S
        return replace(result, sentence=f"{result.sentence}, but only {Level.LIVENESS} is checked because {self._rejection}")
