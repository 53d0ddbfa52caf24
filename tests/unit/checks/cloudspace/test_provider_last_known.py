from checks.base import RunLog
from checks.cloudspace.facts import ProviderFacts
from checks.cloudspace.provider import CachedProvider, Provider, ProviderState
from checks.network import ProbeFailed, Progress, Reason

READY = ProviderFacts(phase="Ready")
FAILED = ProviderFacts(phase="Error")


class ScriptedProvider(Provider):
    """A provider that returns these replies in order. For None, it fails."""

    target = "the provider's API"

    def __init__(self, *replies: ProviderFacts | None) -> None:
        self.replies = list(replies)

    async def query(self, progress: Progress) -> ProviderFacts:
        assert progress.started >= 0
        reply = self.replies.pop(0)
        if reply is None:
            raise ProbeFailed(Reason.FAILED, "it answered 503")
        return reply


async def poll_at(cached: CachedProvider, *at_s: float) -> ProviderState:
    for time_s in at_s:
        state = await cached.poll(1.0, Progress(RunLog(), started=time_s))
    return state


async def test_provider_is_queried_at_most_once_per_interval() -> None:
    provider = ScriptedProvider(READY, FAILED)
    cached = CachedProvider(provider, 30.0)
    assert (await poll_at(cached, 100, 110, 129)).facts == READY
    assert len(provider.replies) == 1
    assert (await poll_at(cached, 130)).facts == FAILED


async def test_last_facts_are_kept_while_the_provider_is_unreachable() -> None:
    cached = CachedProvider(ScriptedProvider(READY, None, None, READY), 30.0)
    state = await poll_at(cached, 0, 30, 60, 75)
    assert (state.facts, state.unreachable_s) == (READY, 45.0)
    assert state.failure is not None
    assert await poll_at(cached, 90) == ProviderState(READY)


async def test_errors_are_counted_until_the_provider_reports_another_phase() -> None:
    cached = CachedProvider(ScriptedProvider(FAILED, None, FAILED, FAILED, READY, FAILED), 30.0)
    state = await poll_at(cached, 0, 30, 60, 90)
    assert (state.errors, state.failing_s) == (3, 90.0)
    assert (await poll_at(cached, 120)).errors == 0
    assert (await poll_at(cached, 150)).errors == 1
