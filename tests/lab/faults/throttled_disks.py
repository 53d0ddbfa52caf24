"""Disks that can stall: ext4 on loop devices, throttled by a blkio cgroup (version 1) for each host.

While a disk is stalled, fsync and uncached reads hang uninterruptibly, and the page cache keeps working. The file systems are in the lab's
private mount namespace, and their image files are unlinked, so the kernel frees everything when the lab exits.
"""

import subprocess
from collections.abc import Iterable, Mapping
from pathlib import Path

from tests.lab.faults import cgroups, disks
from tests.lab.network import LabFailed, run_checked

STALLED_BYTES_PER_S = 2
"""The lowest limit that the kernel accepts."""
UNLIMITED = 0
RELEASE_SCRIPT = """
read -r _
for kind in read write; do
    for device in "${@:2}"; do
        for file in "$1"/blkio.throttle.${kind}_bps_device "$1"/*/blkio.throttle.${kind}_bps_device; do echo "$device 0" > "$file"; done
    done
done
"""
"""Lifts all limits once its standard input is closed. Otherwise a killed lab would leave processes that can never exit."""
RELEASE_TIMEOUT_S = 10.0


class ThrottledDisks:
    """The disks of one host. Scripts find its cgroup as the link `blkio` in the host's directory."""

    def __init__(self, directory: Path, sizes_bytes: Mapping[Path, int]) -> None:
        """Mount an empty file system at each path in `sizes_bytes`."""
        group = cgroups.for_disks(directory.name)
        if group is None:
            raise LabFailed("the busy profile needs the blkio controller of cgroup version 1")
        self._group = group
        (directory / "blkio").symlink_to(group)
        self._devices = {path: _mount_image(path, size_bytes) for path, size_bytes in sizes_bytes.items()}
        self._releaser = subprocess.Popen(
            ["/bin/bash", "-c", RELEASE_SCRIPT, "release", group, *self._devices.values()],
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )

    def add_host(self, init_pid: int) -> None:
        """Apply the limits to a host that has just booted, and to everything that it starts."""
        (self._group / "cgroup.procs").write_text(str(init_pid), encoding="ascii")

    def stall(self, paths: Iterable[Path]) -> None:
        self._set_limit(paths, STALLED_BYTES_PER_S)

    def resume(self) -> None:
        self._set_limit(self._devices, UNLIMITED)

    def _set_limit(self, paths: Iterable[Path], bytes_per_s: int) -> None:
        for path in paths:
            for kind in ("read", "write"):
                limit_file = self._group / f"blkio.throttle.{kind}_bps_device"
                limit_file.write_text(f"{self._devices[path]} {bytes_per_s}", encoding="ascii")

    def release(self) -> None:
        """Lift every limit, including those that scripts have set, so that the host's processes can exit."""
        self._releaser.communicate(timeout=RELEASE_TIMEOUT_S)

    def unmount(self) -> None:
        for path in self._devices:
            disks.unmount(path)


def _mount_image(path: Path, size_bytes: int) -> str:
    """Mount a new ext4 file system at `path`, and return its device as MAJOR:MINOR."""
    image = path.with_suffix(".image")
    path.mkdir()
    with image.open("wb") as file:
        file.truncate(size_bytes)
    run_checked(["mkfs.ext4", "-q", "-m0", "-E", "lazy_journal_init=1", str(image)])
    run_checked(["mount", "-o", "loop,noinit_itable", str(image), str(path)])
    run_checked(["losetup", "--direct-io=on", run_checked(["findmnt", "-no", "SOURCE", str(path)]).strip()])
    image.unlink()
    (path / "lost+found").rmdir()
    return run_checked(["mountpoint", "-d", str(path)]).strip()
