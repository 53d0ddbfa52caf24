import os
import stat
from pathlib import Path

import pytest

from actions.base import ActionError
from actions.ownership import set_owner, set_path_owner
from tests.features import require_root
from tests.servers.ownership import chown_tree

OTHER_UID = 65534


@pytest.fixture(autouse=True)
def as_root() -> None:
    require_root()


def test_owner_of_a_file_and_a_directory_is_changed(tmp_path: Path) -> None:
    file = tmp_path / "file"
    file.touch(mode=0o600)
    set_path_owner(file, OTHER_UID, OTHER_UID, 0o640)
    set_path_owner(tmp_path, OTHER_UID)
    assert (file.stat().st_uid, file.stat().st_gid, stat.S_IMODE(file.stat().st_mode)) == (OTHER_UID, OTHER_UID, 0o640)
    assert (tmp_path.stat().st_uid, tmp_path.stat().st_gid) == (OTHER_UID, 0)


def test_owner_of_a_links_target_is_never_changed(tmp_path: Path) -> None:
    """A `chown` that follows links could reach one of the machine's devices."""
    pipe = tmp_path / "pipe"
    outside = tmp_path / "outside"
    inside = tmp_path / "inside"
    os.mkfifo(pipe)
    outside.touch()
    (inside / "below").mkdir(parents=True)
    (inside / "below" / "file").touch()
    (inside / "to a file").symlink_to(outside)
    (inside / "to a pipe").symlink_to(pipe)
    for link in ("to a file", "to a pipe"):
        with pytest.raises((OSError, ActionError)):
            set_path_owner(inside / link, OTHER_UID)
    with pytest.raises(ActionError, match="pipe: not a regular file or directory"):
        set_path_owner(pipe, OTHER_UID)
    handle = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
    with pytest.raises(ActionError, match="pipe: not a regular file or directory"):
        set_owner(handle, OTHER_UID, OTHER_UID)
    os.close(handle)
    chown_tree(inside, OTHER_UID)
    assert {path.lstat().st_uid for path in (inside, *inside.rglob("*"))} == {OTHER_UID}
    assert (pipe.stat().st_uid, outside.stat().st_uid) == (0, 0)
