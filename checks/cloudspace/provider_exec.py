"""A provider implemented as a custom command that prints JSON, for providers without built-in support.

The command prints the fields of ProviderFacts (see docs/cloudspaces.md). Other fields are rejected, so that a misspelt one is noticed.
"""

from __future__ import annotations

from collections.abc import Mapping
from pathlib import Path
from typing import Literal

from pydantic import TypeAdapter, ValidationError

from agent.toolkit.text import clean
from checks.cloudspace.facts import ProviderFacts
from checks.cloudspace.provider import Provider, ProviderOptions
from checks.command import Command, output_of
from checks.network import ProbeFailed, Progress, Reason

_FACTS = TypeAdapter(ProviderFacts)


class ExecOptions(ProviderOptions):
    """A custom command that reports the provider's state."""

    type: Literal["exec"]
    command: Command
    """The program and its arguments, as a list. No shell is used. It must exit within the check's `timeout`."""
    env: Mapping[str, str] = {}
    """Environment variables in addition to PATH, HOME, the locale and the time zone. Pass secrets in files, not here."""
    pool_label: str = ""
    """The node label that names the node's pool."""

    @property
    def labels(self) -> tuple[str, ...]:
        return (self.pool_label,) if self.pool_label else ()

    def connect(self, cloudspace: str) -> Provider:
        return _CommandProvider(cloudspace, self)


class _CommandProvider(Provider):
    """Runs the command for one cloudspace, whose name is passed in QUORATE_CLOUDSPACE."""

    def __init__(self, cloudspace: str, options: ExecOptions) -> None:
        self._options = options
        self._environment = {**options.env, "QUORATE_CLOUDSPACE": cloudspace}
        self.target = f"the provider's command {Path(options.command[0]).name}"

    async def query(self, progress: Progress) -> ProviderFacts:
        output = await output_of(self.target, self._options.command, self._environment, progress, failure_reason=Reason.FAILED)
        if not output.strip():
            raise ProbeFailed(Reason.LOCAL, f"{self.target} printed nothing")
        try:
            return _FACTS.validate_json(output, extra="forbid")
        except ValidationError as error:
            first = error.errors(include_input=False, include_url=False)[0]
            location = ".".join(str(step) for step in first["loc"])
            reason = f"{location}: {first['msg']}" if location else first["msg"]
            raise ProbeFailed(Reason.LOCAL, f"{self.target} printed invalid output ({clean(reason, 120)})") from None
