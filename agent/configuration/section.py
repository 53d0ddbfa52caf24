"""Building blocks of the configuration model: the base class of sections, secrets and names."""

from __future__ import annotations

from typing import Annotated

from pydantic import BaseModel, ConfigDict, Field, PlainSerializer, SecretStr

from agent.toolkit.security.masking import MASK


def _mask(_secret: SecretStr) -> str:
    return MASK


Secret = Annotated[SecretStr, PlainSerializer(_mask, when_used="json")]
NAME_PATTERN = r"^[a-z0-9]([a-z0-9_-]{0,61}[a-z0-9])?$"
Name = Annotated[str, Field(pattern=NAME_PATTERN)]
"""Lower-case letters, digits, `-` and `_`; at most 63; a letter or digit at both ends."""


class Section(BaseModel):
    """Base class of all sections. Unknown keys are errors, and a section is immutable after loading."""

    model_config = ConfigDict(extra="forbid", frozen=True, defer_build=True)
