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
    async def query(self, progress: Progress) -> ProviderFacts:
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
class ProviderState:
    """The last known provider state after a run."""

    facts: ProviderFacts | None = None
    """The last response, or None if there has been none."""
    failure: Failure | None = None
    """Why the last query failed."""
    unreachable_s: float = 0.0
    """How long the provider has been unreachable."""
    errors: int = 0
    """How many consecutive responses reported that the cloudspace has failed."""
    failing_s: float = 0.0
    """The time since the first of those responses."""


class CachedProvider:
    """Queries one provider at most every `every_s` and keeps the last response while the provider is unreachable.

    Only one response is kept, in this object. The only clock is that of the run's Progress.
    """

    def __init__(self, provider: Provider, every_s: float) -> None:
        self._provider = provider
        self._every_s = every_s
        self._queried_at_s: float | None = None
        self._facts: ProviderFacts | None = None
        self._failure: Failure | None = None
        self._unreachable_since_s: float | None = None
        self._failing_since_s: float | None = None
        self._errors = 0

    async def poll(self, timeout_s: float, progress: Progress) -> ProviderState:
        """Query the provider if that is due, and return its last known state. Raises nothing except on cancellation."""
        now_s = progress.started
        if self._queried_at_s is None or now_s - self._queried_at_s >= self._every_s:
            response = await attempt(self._provider.target, timeout_s, progress, self._provider.query(progress))
            self._queried_at_s = now_s
            self._record(response, now_s)
        return ProviderState(
            self._facts, self._failure, _elapsed_s(self._unreachable_since_s, now_s), self._errors, _elapsed_s(self._failing_since_s, now_s)
        )

    def _record(self, response: ProviderFacts | Failure, now_s: float) -> None:
        if isinstance(response, Failure):
            self._failure = response
            self._unreachable_since_s = now_s if self._unreachable_since_s is None else self._unreachable_since_s
            return
        self._facts = response
        self._failure = None
        self._unreachable_since_s = None
        if response.state is Phase.FAILED:
            self._errors += 1
            self._failing_since_s = now_s if self._failing_since_s is None else self._failing_since_s
        else:
            self._errors = 0
            self._failing_since_s = None


def _elapsed_s(then_s: float | None, now_s: float) -> float:
    return 0.0 if then_s is None else now_s - then_s
