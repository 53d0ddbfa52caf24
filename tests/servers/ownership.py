"""Changes the owner of a whole test directory. The product itself only does so for one file at a time."""

import os
from pathlib import Path

from actions.ownership import set_owner


def chown_tree(directory: Path, uid: int, gid: int = -1) -> None:
    """Change the owner of a directory and its contents. Symbolic links are changed themselves and never followed."""
    for _, subdirectories, files, handle in os.fwalk(directory):
        set_owner(handle, uid, gid)
        for name in (*files, *subdirectories):
            os.chown(name, uid, gid, dir_fd=handle, follow_symlinks=False)
