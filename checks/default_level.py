"""Lets a check know that its level was not configured. Only its liveness test can then trigger a failover or a remediation."""

from __future__ import annotations

from typing import Self

from pydantic import PrivateAttr

from checks.base import CheckOptions, Level


class DefaultLevelOptions(CheckOptions):
    """Options that record whether the check has no configured level. A reload notices a change of it like any other option."""

    _has_default_level: bool = PrivateAttr(default=False)

    @property
    def has_default_level(self) -> bool:
        return self._has_default_level

    def tests_liveness_first(self, level: Level) -> bool:
        """Return whether a check at `level` must also run its liveness test, whose status is then the one for actions."""
        return self._has_default_level and level is not Level.LIVENESS

    def at_default_level(self) -> Self:
        """Return a copy of these options that records that the check's level is the default rather than a configured value."""
        options = self.model_copy()
        options._has_default_level = True  # noqa: SLF001 - of the same class
        return options
