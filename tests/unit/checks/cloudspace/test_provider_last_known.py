from __future__ import annotations

from checks.base import RunLog
from checks.cloudspace.facts import ProviderFacts
from checks.cloudspace.provider import CachedProvider, Provider, ProviderState
from checks.network import ProbeFailed, Progress, Reason

READY = ProviderFacts(phase="Ready")
FAILED = ProviderFacts(phase="Error")


class Scripted(Provider):
    """A provider that returns these replies in order. For None, it fails."""

    target = "the provider's API"

    def __init__(self, *said: ProviderFacts | None) -> None:
        self.said = list(said)

    async def query(self, progress: Progress) -> ProviderFacts:
        assert progress.started >= 0
        answer = self.said.pop(0)
        if answer is None:
            raise ProbeFailed(Reason.FAILED, "it answered 503")
        return answer


async def looks(last: CachedProvider, *at_s: float) -> ProviderState:
    for each_s in at_s:
        known = await last.poll(1.0, Progress(RunLog(), started=each_s))
    return known


async def test_it_is_not_asked_at_every_run() -> None:
    provider = Scripted(READY, FAILED)
    last = CachedProvider(provider, 30.0)
    assert (await looks(last, 100, 110, 129)).facts == READY
    assert len(provider.said) == 1
    assert (await looks(last, 130)).facts == FAILED


async def test_what_it_said_last_stays_known_while_it_is_silent() -> None:
    last = CachedProvider(Scripted(READY, None, None, READY), 30.0)
    known = await looks(last, 0, 30, 60, 75)
    assert (known.facts, known.unreachable_s) == (READY, 45.0)
    assert known.failure is not None
    assert await looks(last, 90) == ProviderState(READY)


async def test_errors_are_counted_until_it_says_something_else() -> None:
    last = CachedProvider(Scripted(FAILED, None, FAILED, FAILED, READY, FAILED), 30.0)
    known = await looks(last, 0, 30, 60, 90)
    assert (known.errors, known.failing_s) == (3, 90.0)
    assert (await looks(last, 120)).errors == 0
    assert (await looks(last, 150)).errors == 1
