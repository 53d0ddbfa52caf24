from pathlib import Path

import pytest

from agent.toolkit.system.mounts import missing_mount

FSTAB = """\
# /dev/sdz /srv/old ext4 defaults 0 2
UUID=1 / ext4 defaults 0 1
UUID=2 none swap sw 0 0
UUID=3\t/srv/pg/\text4\tnofail 0 2
UUID=4 /srv/two\\040words ext4 nofail 0 2

UUID=5 /srv/mounted ext4 defaults 0 2
"""


@pytest.mark.parametrize(
    ("directory", "missing"),
    [
        ("/srv/pg/15/main", "/srv/pg"),
        ("/srv/pg", "/srv/pg"),
        ("/srv/two words/main", "/srv/two words"),
        ("/srv/pgdata", None),
        ("/srv/old/main", None),
        ("/srv/mounted/main", None),
    ],
)
def test_unmounted_file_system_from_fstab_is_detected(tmp_path: Path, directory: str, missing: str | None) -> None:
    (tmp_path / "fstab").write_text(FSTAB)
    (tmp_path / "mounts").write_text("/dev/sde /srv/mounted ext4 rw 0 0\n")
    assert missing_mount(Path(directory), tmp_path / "fstab", tmp_path / "mounts") == (missing and Path(missing))
    assert missing_mount(Path(directory), tmp_path / "absent", tmp_path / "mounts") is None
