"""Tests of the data volumes of compose.yaml in a real Docker Engine, with the layouts of the official Postgres images."""

import tarfile
from collections.abc import Iterator
from pathlib import Path

import pytest
import yaml

from tests.plugins.left_out import require_part
from tests.servers.docker import IMAGE, DockerServer

pytestmark = [pytest.mark.slow, pytest.mark.extended]
SERVICES = yaml.safe_load((Path(__file__).parents[3] / "compose.yaml").read_text())["services"]
HOME = "/var/lib/postgresql"


@pytest.fixture(scope="module")
def docker() -> Iterator[DockerServer]:
    with DockerServer(require_part("Docker")) as server:
        server.start()
        yield server


@pytest.mark.parametrize(("version", "directories"), [(17, (HOME, f"{HOME}/data")), (18, (HOME,))])
def test_data_outlives_the_container(docker: DockerServer, version: int, directories: tuple[str, ...], tmp_path: Path) -> None:
    with tarfile.open(tmp_path / "directories.tar", "w") as tar:
        for directory in directories:
            entry = tarfile.TarInfo(directory.lstrip("/"))
            entry.type = tarfile.DIRTYPE
            entry.mode = 0o1777
            entry.uid = 999
            entry.gid = 999
            tar.addfile(entry)
    (tmp_path / "Dockerfile").write_text(f"FROM {IMAGE}\nADD directories.tar /\nVOLUME {directories[-1]}\n")
    image = docker.cli("build", "--quiet", str(tmp_path))
    for name in ("pg1", "pg2", "pg3"):
        service = SERVICES[name]
        volumes = [f"--volume=v{version}{volume}" for volume in service["volumes"] if volume.startswith(f"{name}:")]
        run = ("run", "--rm", "--network=none", "--user=999:999", *volumes, image, "/bin/sh", "-c")
        file = f"{service['environment']['PGDATA']}.quorate.log"
        docker.cli(*run, f"echo kept > {file}")
        assert docker.cli(*run, f"read line < {file}; echo $line") == "kept"
