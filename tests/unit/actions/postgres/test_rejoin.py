from pathlib import Path

import pytest

from actions.base import ActionError
from actions.postgres import rejoin, saved_files
from actions.postgres.commands import OUTPUT_LIMIT_BYTES
from actions.postgres.files import is_initialised
from actions.postgres.instance import Upstream
from actions.postgres.session import PostgresSession
from tests.unit.actions.examples import instance


def write_cluster(directory: Path, content: str) -> None:
    for name in ("global/pg_control", "base/1/1", "PG_VERSION"):
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(content)


@pytest.fixture
def data_dir(tmp_path: Path) -> Path:
    directory = tmp_path / "data"
    write_cluster(directory, "old")
    (directory / "gone").mkdir()
    (directory / "link").symlink_to("/nowhere")
    (directory / "lost+found").mkdir()
    staging = rejoin.make_staging(directory, directory.stat().st_uid)
    write_cluster(staging, "new")
    (staging / rejoin.COMPLETE_MARKER).touch()
    return directory


def test_copy_is_staged_next_to_the_data_directory(data_dir: Path) -> None:
    assert rejoin.staging_directory(data_dir) == data_dir.with_name("data.quorate-copy")
    assert rejoin.staging_directory(data_dir).stat().st_mode & 0o027 == 0


def test_copy_is_staged_inside_a_data_directory_that_is_a_mount_point() -> None:
    assert rejoin.staging_directory(Path("/proc")) == Path("/proc/quorate-copy")


def test_swap_leaves_only_the_new_files(data_dir: Path) -> None:
    inode = data_dir.stat().st_ino
    rejoin.swap(data_dir)
    assert sorted(path.name for path in data_dir.iterdir()) == ["PG_VERSION", "base", "global", "lost+found"]
    assert (data_dir / "global" / "pg_control").read_text() == "new"
    assert data_dir.stat().st_ino == inode
    assert not rejoin.staging_directory(data_dir).exists()


def test_swap_keeps_the_old_data_if_the_base_backup_is_incomplete(data_dir: Path) -> None:
    (rejoin.staging_directory(data_dir) / rejoin.COMPLETE_MARKER).unlink()
    with pytest.raises(ActionError, match="was not removed"):
        rejoin.swap(data_dir)
    assert (data_dir / "base" / "1" / "1").read_text() == "old"
    assert not rejoin.is_swap_unfinished(data_dir)


@pytest.mark.parametrize("method", ["unlink", "rename", "iterdir"])
@pytest.mark.parametrize("allowed_calls", range(9))
def test_interrupted_swap_is_resumed(data_dir: Path, monkeypatch: pytest.MonkeyPatch, method: str, allowed_calls: int) -> None:
    original = getattr(Path, method)
    remaining_calls = allowed_calls

    def interrupting(self: Path, *arguments: object, **kwargs: object) -> object:
        nonlocal remaining_calls
        remaining_calls -= 1
        if remaining_calls < 0:
            raise KeyboardInterrupt
        return original(self, *arguments, **kwargs)

    with monkeypatch.context() as patch:
        patch.setattr(Path, method, interrupting)
        try:
            rejoin.swap(data_dir)
            was_interrupted = False
        except KeyboardInterrupt:
            was_interrupted = True
    if was_interrupted and not is_initialised(data_dir):
        assert rejoin.is_swap_unfinished(data_dir)
        rejoin.swap(data_dir)
    elif was_interrupted:
        assert (data_dir / "global" / "pg_control").read_text() == ("old" if (data_dir / "gone").exists() else "new")
        return
    assert (data_dir / "global" / "pg_control").read_text() == "new"
    assert not (data_dir / "gone").exists()


@pytest.mark.parametrize("wrote", [False, True])
async def test_failed_rewind_is_marked_unfinished_only_if_it_began_copying(program_dir: Path, wrote: bool) -> None:
    pg_instance = instance(data_dir=program_dir / "data", bin_dir=program_dir)
    pg_instance.data_dir.mkdir()
    saved_files.save_own_files(pg_instance.data_dir)
    lines = (
        f"echo need to copy 9 MB; yes '   1/9216 kB (0%) copied' | head -c {2 * OUTPUT_LIMIT_BYTES}" if wrote else "echo servers diverged"
    )
    (program_dir / "pg_rewind").write_text(f"#!/bin/sh\n{lines}\nexit 1\n")
    (program_dir / "pg_rewind").chmod(0o755)
    with pytest.raises(ActionError, match="pg_rewind failed"):
        await rejoin.Rewind(pg_instance, PostgresSession(pg_instance), Upstream("n2", "192.0.2.12", 5432))._rewind()
    assert saved_files.is_rewind_unfinished(pg_instance.data_dir) is wrote


@pytest.mark.parametrize("mode", [rejoin.Rewind, rejoin.Copy])
async def test_progress_extends_the_deadline_of_a_rejoin(program_dir: Path, mode: type[rejoin.Rewind | rejoin.Copy]) -> None:
    """Otherwise a rejoin that takes more than an hour would be cancelled and restarted forever."""
    pg_instance = instance(data_dir=program_dir / "data", bin_dir=program_dir, rejoin_timeout_s=0.0)
    pg_instance.data_dir.mkdir()
    for name in ("pg_rewind", "pg_basebackup"):
        (program_dir / name).write_text("#!/bin/sh\ncase $* in *--progress*) echo '1/9 kB (11%) copied';; esac\n")
        (program_dir / name).chmod(0o755)
    extensions = []

    class RecordingAction(mode):  # type: ignore[valid-type, misc]
        def extend_deadline(self) -> None:
            extensions.append(self.name)

    action = RecordingAction(pg_instance, PostgresSession(pg_instance), Upstream("n2", "127.0.0.1", 1))
    await (action._rewind() if mode is rejoin.Rewind else action._fetch())
    assert extensions
