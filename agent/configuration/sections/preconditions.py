"""The `preconditions` section: the failed preconditions that an operator accepts."""

from __future__ import annotations

from typing import Annotated

from pydantic import Field

from agent.configuration.section import Name, Section
from agent.decision.findings import Finding


class Acceptance(Section):
    """A failure that is still listed, but no longer degrades a group, warns or affects the choice of a leader."""

    name: Name
    """Name of the precondition."""
    group: Name | None = None
    """Accept it only for this group. Default: for all."""
    node: Name | None = None
    """Accept it only if this node reports it, or it is about this node. Default: on all."""
    subject: Annotated[str, Field(max_length=200)] | None = None
    """Accept it only for this subject, such as one file or VIP. Default: for all."""
    why: Annotated[str, Field(max_length=500)] = ""
    """The reason, for the readers of the file."""

    def covers(self, result: Finding) -> bool:
        return (
            self.name == result.name
            and (self.group in (None, result.group))
            and self.node in (None, result.node, result.member)
            and self.subject in (None, result.subject)
        )


class Preconditions(Section):
    """The regular tests of the next failover's preconditions."""

    accept: Annotated[tuple[Acceptance, ...], Field(max_length=100)] = ()
    """Failures that are intended."""
