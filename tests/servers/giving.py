"""A whole folder of a test's for another user. The product gives away one file at a time."""

from __future__ import annotations

import os
from pathlib import Path

from actions.ownership import set_owner


def give_tree(folder: Path, uid: int, gid: int = -1) -> None:
    """A folder with all that is in it. Of a link itself the owner is changed, never of what it leads to."""
    for _, folders, files, handle in os.fwalk(folder):
        set_owner(handle, uid, gid)
        for name in (*files, *folders):
            os.chown(name, uid, gid, dir_fd=handle, follow_symlinks=False)
