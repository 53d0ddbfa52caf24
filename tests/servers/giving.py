"""Changes the owner of a whole test directory. The product itself only does so for one file at a time."""

from __future__ import annotations

import os
from pathlib import Path

from actions.ownership import set_owner


def give_tree(folder: Path, uid: int, gid: int = -1) -> None:
    """Change the owner of a directory and its contents. Symbolic links are changed themselves and never followed."""
    for _, folders, files, handle in os.fwalk(folder):
        set_owner(handle, uid, gid)
        for name in (*files, *folders):
            os.chown(name, uid, gid, dir_fd=handle, follow_symlinks=False)
