"""Lets a check know that its level was not configured. Only its liveness test can then trigger a failover or a remediation."""

from __future__ import annotations

from collections.abc import Awaitable
from dataclasses import replace
from typing import Self

from pydantic import PrivateAttr

from checks.base import CheckOptions, Level, Result, Status
from checks.network import ProbeFailed, Reason

_UNSUPPORTED = frozenset({Reason.CLOSED, Reason.FAILED, Reason.GARBAGE})
"""How a proxy or a compatible server, which has just passed the liveness test, refuses a request that it does not know."""


class DefaultLevelOptions(CheckOptions):
    """Options that record whether the check has no configured level. A reload notices a change of it like any other option."""

    _has_default_level: bool = PrivateAttr(default=False)
    _needs_only_liveness: bool = PrivateAttr(default=False)

    @property
    def has_default_level(self) -> bool:
        return self._has_default_level

    def tests_liveness_first(self, level: Level) -> bool:
        """Return whether a check at `level` must also run its liveness test, whose status is then the one for actions."""
        return self._has_default_level and level is not Level.LIVENESS

    def at_default_level(self, *, needs_only_liveness: bool = False) -> Self:
        """Return a copy of these options that records that the check's level is the default, and whether no option needs a higher one."""
        options = self.model_copy()
        options._has_default_level = True  # noqa: SLF001 - of the same class
        options._needs_only_liveness = needs_only_liveness  # noqa: SLF001 - of the same class
        return options

    async def after_liveness(self, liveness: Result, further: Awaitable[Result]) -> Result:
        """Return the result of the tests above liveness, or `liveness` if they were not asked for and cannot be made."""
        try:
            return self.unless_untested(liveness, await further)
        except ProbeFailed as error:
            failure = error.failure
            if not self._needs_only_liveness or not (failure.status is Status.UNKNOWN or failure.reason in _UNSUPPORTED):
                raise
            return _with_reason(liveness, failure.sentence)

    def unless_untested(self, liveness: Result, further: Result) -> Result:
        """Return `further`, unless it is unknown only because a test that was not asked for needs a further privilege."""
        is_untested = self._needs_only_liveness and further.status is Status.UNKNOWN and liveness.status is not Status.UNKNOWN
        return _with_reason(liveness, further.sentence) if is_untested else further


def _with_reason(liveness: Result, reason: str) -> Result:
    return replace(liveness, sentence=f"{liveness.sentence}; its readiness is not tested ({reason})")
