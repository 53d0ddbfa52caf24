"""A file system that a test can fill."""

import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from agent.demo.throwaway_postgres import chown_to_os_user
from tests.features import require_mounts


@contextmanager
def small_file_system(directory: Path, size_mib: int) -> Iterator[None]:
    """A directory that does not exist yet is given to the user of the tests' Postgres."""
    is_new = not directory.exists()
    directory.mkdir(exist_ok=True)
    mount = ("/bin/mount", "-t", "tmpfs", "-o", f"size={size_mib}m", "none", str(directory))
    require_mounts()
    subprocess.run(mount, check=True)
    try:
        if is_new:
            chown_to_os_user(directory)
        yield
    finally:
        subprocess.run(("/bin/umount", "--lazy", str(directory)), check=True)
