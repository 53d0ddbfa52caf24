from pathlib import Path

from agent.coordination.local.coordinator import LocalCoordinator
from agent.jobs.backups.redis_sharing import MAX_AGE_S, RepositoryObservation, exchange_observations
from agent.toolkit.clock import SystemClock


async def test_recreated_repository_is_not_reported_as_differing_between_nodes(tmp_path: Path) -> None:
    steps = [
        ("r1", "old", 1, []),
        ("r2", "local", 2, ["r1"]),
        ("r1", "old", 3, ["r2"]),
        ("r2", "old", 4, []),  # the directory is mounted
        ("r1", "new", 5, []),  # the repository was lost and created again
        ("r1", "new", 6, []),
        ("r2", "old", 7, ["r1"]),  # but r2 still has the old one
        ("r1", "new", 8, ["r2"]),
        ("r1", "new", 8 + MAX_AGE_S, []),  # r2 is down
    ]
    coordinator = await LocalCoordinator.open(tmp_path / "store.sqlite", SystemClock())
    try:
        actual = [
            await exchange_observations(coordinator, "ids/", node, RepositoryObservation(identity, wall_s))
            for node, identity, wall_s, _ in steps
        ]
    finally:
        await coordinator.close()
    assert actual == [differing for *_, differing in steps]
