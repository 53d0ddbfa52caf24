"""The `gates` and `ha` sections: their models, their validation and their conversion for the decision core. Pure."""

from __future__ import annotations

import re
from typing import Annotated

from pydantic import BeforeValidator, Field, WithJsonSchema

from agent.configuration.section import Name, Section
from agent.toolkit.option_types import Duration

NEED_PATTERN = r"^[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?(/[A-Za-z0-9._:-]{1,253})?$"


def validate_check_reference(value: object) -> str:
    """Return the value if it has the form CHECK or CHECK/PART. Raises ValueError otherwise."""
    if not isinstance(value, str) or re.match(NEED_PATTERN, value, re.ASCII) is None:
        raise ValueError("expected the name of a check, or CHECK/PART")
    return value


Need = Annotated[str, BeforeValidator(validate_check_reference), WithJsonSchema({"type": "string", "pattern": NEED_PATTERN})]
"""The name of a check, or CHECK/PART for one of its components, such as a node pool."""
Alternative = Need | tuple[Need, ...]
"""One need, or a list of needs that must all be met."""


class Choice(Section):
    """A requirement that only some of several checks have to meet: `any`, or `at_least` with `of`."""

    any: tuple[Alternative, ...] | None = None
    """At least one of these must be healthy."""
    at_least: Annotated[int, Field(ge=1)] | None = None
    """Number of entries in `of` that must be healthy."""
    of: tuple[Alternative, ...] | None = None
    """The entries that `at_least` counts."""


class Condition(Section):
    """A condition over several checks."""

    needs: tuple[Need | Choice, ...]
    """Checks, or CHECK/PART, that must all be healthy. An entry can also be {any: [...]} or {at_least: 2, of: [...]}."""


class Gate(Condition):
    """A condition over several checks. The gate is open while they are healthy, so that deployments and jobs can wait for it."""

    hold: Duration = 60.0
    """How long all requirements must be met before the gate opens. It closes immediately."""
    allow_degraded: bool = False
    """Treat a degraded check as healthy."""


class Ha(Section):
    """A pair of Kubernetes clusters (cloudspaces). `quorate ha-status` reports their state and whether both can be used."""

    enabled: bool = True
    """If false, only the primary cluster is used, and the gate ignores its requirements on the secondary."""
    primary: Name
    """Name of the check for the primary cluster."""
    secondary: Name | None = None
    """Name of the check for the secondary cluster."""
    gate: Name
    """Name of the gate that decides whether both clusters can be used."""


MAX_COMPONENTS = 200
"""Limit for all gates together, because each agent publishes the state of every component to the others."""
