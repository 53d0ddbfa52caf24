"""Lets a check know that its level was not configured. Only its liveness test can then trigger a failover or a remediation."""

from __future__ import annotations

from typing import Self

from pydantic import PrivateAttr

from checks.base import CheckOptions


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
