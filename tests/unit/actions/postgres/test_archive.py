from pathlib import Path

import pytest

from actions.postgres import archive as postgres_archive
from actions.postgres.archive import archive_hangs, restoring_s
from tests.polling import PATIENCE_S
from tests.unit.actions.examples import instance


def test_a_folder_in_which_nothing_works_waits_for_nothing(tmp_path: Path) -> None:
    assert restoring_s(tmp_path) == 0


@pytest.mark.parametrize(
    ("command", "hangs"), [("false", False), ("no-such-program %f", False), ("touch %p; echo 100%% %f %r > said", False), ("sleep 5", True)]
)
async def test_an_archive_is_asked_for_what_nobody_has(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, command: str, hangs: bool) -> None:
    monkeypatch.setattr(postgres_archive, "HANGS_S", 0.3 if hangs else PATIENCE_S)
    own, said = instance(data_dir=tmp_path), tmp_path / "said"
    answer = await archive_hangs(own, command.replace("said", str(said)), 10)
    assert bool(answer) is hangs
    assert sorted(path.name for path in tmp_path.iterdir()) == (["said"] if said.exists() else []), "what it found goes nowhere"
    if said.exists():
        assert said.read_text() == "100% 0000000B.history 0000000A0000000000000000\n"
