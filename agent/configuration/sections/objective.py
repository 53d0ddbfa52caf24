"""An objective for availability, which is written as a percentage. Pure."""

from __future__ import annotations

import re
from decimal import Decimal
from typing import Annotated

from pydantic import BeforeValidator, WithJsonSchema

PATTERN = r"^[0-9]{1,3}(\.[0-9]{1,6})? ?%$"
OBJECTIVE_SCHEMA = WithJsonSchema({"type": "string", "pattern": PATTERN, "examples": ["99.9%"]})
OBJECTIVE_EXPECTED = "expected a percentage above 0% and up to 100%, such as 99.9%"


def objective_ratio(value: object) -> float | None:
    """Return the objective as a ratio, or None if the value is not an objective."""
    if not isinstance(value, str) or not re.fullmatch(PATTERN, value):
        return None
    ratio = float(Decimal(value.removesuffix("%")) / 100)
    return ratio if 0 < ratio <= 1 else None


def _validate(value: object) -> object:
    if objective_ratio(value) is None:
        raise ValueError(OBJECTIVE_EXPECTED)
    return value


Percentage = Annotated[str, BeforeValidator(_validate), OBJECTIVE_SCHEMA]
