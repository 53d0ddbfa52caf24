"""The provider contract: query the provider of a cloudspace and return its state in neutral terms.

To add a provider, add `provider_NAME.py` to this directory, with options that have `type: Literal["NAME"]` and create the client. It is
found by its file name. A provider reports failure by raising ProbeFailed, like every request of a check.
"""

from __future__ import annotations

import abc
from dataclasses import dataclass
from typing import ClassVar

from agent.toolkit.option_types import Duration
from checks.base import CheckOptions
from checks.cloudspace.facts import Phase, ProviderFacts
from checks.network import Failure, Progress, attempt


class Provider(abc.ABC):
    """Queries one provider about one cloudspace."""

    target: str
    """The name of the provider's API in messages."""

    @abc.abstractmethod
    async def ask(self, progress: Progress) -> ProviderFacts:
        """Return the current state. Raises ProbeFailed; the caller enforces the deadline and may cancel at any time."""


class ProviderOptions(CheckOptions):
    """The options common to all providers."""

    pool_labels: ClassVar[tuple[str, ...]] = ()
    """The node labels that name a pool. The first one that a node has counts."""

    type: str
    """The provider of the cluster."""
    ask_every: Duration = 30.0
    """The minimum interval between queries to the provider. The cluster itself is queried on every run."""

    @property
    def labels(self) -> tuple[str, ...]:
        """The pool labels to use with these options."""
        return self.pool_labels

    def connect(self, cloudspace: str) -> Provider:
        """Create the client for the named cloudspace."""
        raise NotImplementedError


@dataclass(frozen=True, slots=True)
class Known:
    """The last known provider state after a run."""

    facts: ProviderFacts | None = None
    """The last response, or None if there has been none."""
    failure: Failure | None = None
    """Why the last query failed."""
    silent_s: float = 0.0
    """How long the provider has been unreachable."""
    errors: int = 0
    """How many consecutive responses reported that the cloudspace has failed."""
    failing_s: float = 0.0
    """The time since the first of those responses."""


class LastKnown:
    """Queries one provider at most every `every_s` and keeps the last response while the provider is unreachable.

    Only one response is kept, in this object. The only clock is that of the run's Progress.
    """

    def __init__(self, provider: Provider, every_s: float) -> None:
        self._provider = provider
        self._every_s = every_s
        self._asked_s: float | None = None
        self._facts: ProviderFacts | None = None
        self._failure: Failure | None = None
        self._silent_since_s: float | None = None
        self._failing_since_s: float | None = None
        self._errors = 0

    async def look(self, timeout_s: float, progress: Progress) -> Known:
        """Query the provider if that is due, and return its last known state. Raises nothing except on cancellation."""
        now_s = progress.started
        if self._asked_s is None or now_s - self._asked_s >= self._every_s:
            answer = await attempt(self._provider.target, timeout_s, progress, self._provider.ask(progress))
            self._asked_s = now_s
            self._take(answer, now_s)
        return Known(self._facts, self._failure, _since(self._silent_since_s, now_s), self._errors, _since(self._failing_since_s, now_s))

    def _take(self, answer: ProviderFacts | Failure, now_s: float) -> None:
        if isinstance(answer, Failure):
            self._failure = answer
            self._silent_since_s = now_s if self._silent_since_s is None else self._silent_since_s
            return
        self._facts = answer
        self._failure = None
        self._silent_since_s = None
        if answer.state is Phase.FAILED:
            self._errors += 1
            self._failing_since_s = now_s if self._failing_since_s is None else self._failing_since_s
        else:
            self._errors = 0
            self._failing_since_s = None


def _since(then_s: float | None, now_s: float) -> float:
    return 0.0 if then_s is None else now_s - then_s
