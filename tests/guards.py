"""A Guard for tests that are not about guards. It permits everything and ignores the steps."""

from __future__ import annotations

from actions.base import Guard


async def no_step(_: str) -> None:
    """Ignore the step."""


GUARD = Guard(permit=lambda: None, step=no_step)
