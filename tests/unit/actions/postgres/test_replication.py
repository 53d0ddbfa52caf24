import pytest

from actions.postgres import replication as postgres_replication
from actions.postgres.instance import Upstream
from actions.postgres.replication import FinalPosition, Follow, UpstreamFacts, divergence_reason
from actions.postgres.session import PostgresSession
from actions.postgres.settings import RecoveryStatus
from agent.toolkit.text import format_lsn
from tests.unit.actions.examples import instance

N2 = Upstream("n2", "192.0.2.12", 5432)


def facts(timeline: int, *history: tuple[int, int]) -> UpstreamFacts:
    lines = "".join(f"{parent}\t{format_lsn(switch)}\tno recovery target specified\n" for parent, switch in history)
    return UpstreamFacts("1", timeline, 0x9000, lines.encode(), "")


@pytest.mark.parametrize(
    ("local_position", "upstream", "sentence"),
    [
        (FinalPosition(1, 0x5000), facts(1), ""),
        (FinalPosition(1, 0x9000), facts(1), ""),
        (FinalPosition(1, 0x9001), facts(1), "n2 is at 0/9000, behind this standby at 0/9001"),
        (FinalPosition(1, 0x5000), facts(2, (1, 0x5000)), ""),
        (
            FinalPosition(1, 0x5001),
            facts(2, (1, 0x5000)),
            "n2 left timeline 1 at 0/5000, but this standby continued to 0/5001 and needs a rewind",
        ),
        (
            FinalPosition(2, 0x5000),
            facts(3, (1, 0x4000)),
            "the local timeline 2 is not an ancestor of timeline 3 of n2, so this standby must rejoin",
        ),
        (FinalPosition(3, 0x5000), facts(2), "n2 is on timeline 2, which is older than the local timeline 3"),
    ],
)
def test_divergence_reason_explains_why_a_standby_cannot_stream(
    local_position: FinalPosition, upstream: UpstreamFacts, sentence: str
) -> None:
    assert divergence_reason(local_position, N2, upstream) == sentence


async def test_partial_record_is_ignored_once_the_wal_receiver_has_started(monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise, on a busy host, a standby that has not diverged would be asked to rewind."""

    async def position(*_: object) -> FinalPosition:
        return FinalPosition(1, 0x5100)

    async def recovery_status(_: object) -> RecoveryStatus:
        return RecoveryStatus(in_recovery=True, received_lsn=0x5100, replayed_lsn=0x5000)

    monkeypatch.setattr(postgres_replication, "final_position", position)
    monkeypatch.setattr(postgres_replication, "read_recovery_status", recovery_status)
    follow = Follow(instance(), PostgresSession(instance()), N2)
    assert await follow._position() == FinalPosition(1, 0x5100), "at first, all received WAL counts"
    follow._timeline = 2
    assert await follow._position() == FinalPosition(1, 0x5000)
