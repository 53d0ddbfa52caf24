"""The parameters of a backup, for any engine."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from agent.configuration.section import Section
from agent.configuration.sections.backups import BackupType


class BackupParameters(Section):
    """The options of `quorate backup run`."""

    type: BackupType = "full"
    repo: Annotated[int, Field(ge=1, le=256)] | None = None
    """Default: every repository."""
