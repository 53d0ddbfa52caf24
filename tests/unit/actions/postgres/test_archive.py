from pathlib import Path

import pytest

from actions.base import ActionTimeout
from actions.postgres import archive as postgres_archive
from actions.postgres.archive import latest_timeline, restore_command_age_s
from tests.polling import WAIT_LIMIT_S
from tests.unit.actions.examples import instance


def test_restore_command_age_is_zero_when_none_is_running(tmp_path: Path) -> None:
    assert restore_command_age_s(tmp_path) == 0


@pytest.mark.parametrize(
    ("command", "latest"),
    [("false", 10), ("no-such-program %f", 10), ("true", 10), ("case %f in 0000000[BCE].history) echo 100%% > %p;; *) false;; esac", 12)],
)
async def test_latest_archived_timeline_is_the_last_before_a_missing_history_file(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, latest: int
) -> None:
    monkeypatch.setattr(postgres_archive, "START_RESTORE_TIMEOUT_S", WAIT_LIMIT_S)
    assert await latest_timeline(instance(data_dir=tmp_path), command, 10) == latest
    assert not list(tmp_path.iterdir()), "the fetched files are discarded"


async def test_hung_archive_times_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(postgres_archive, "START_RESTORE_TIMEOUT_S", 0.3)
    with pytest.raises(ActionTimeout):
        await latest_timeline(instance(data_dir=tmp_path), "sleep 500", 10)
