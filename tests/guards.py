"""A Guard for tests that are not about guards. It permits everything and ignores the steps."""

from actions.base import Guard


async def ignore_step(_: str) -> None:
    """Ignore the step."""


GUARD = Guard(permit=lambda: None, step=ignore_step)
