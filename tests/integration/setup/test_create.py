"""Tests of `quorate create` next to an existing cluster, in the layouts of common container images."""

import json
import shutil
from collections.abc import Iterator
from pathlib import Path

import pytest

from agent.cli.main import run
from tests.servers.postgres import oldest_and_newest
from tests.servers.postgres_member import new_server

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module", params=oldest_and_newest()[:1])
def cluster(request: pytest.FixtureRequest) -> Iterator[Path]:
    with new_server(request.param) as server:
        yield server.data_dir


def create(directory: Path, node: str) -> int:
    tree = {
        "coordination": {"consul": {"url": "http://127.0.0.1:1"}},
        "nodes": {f"pg{n}": {"address": f"127.0.0.{n}", "api": f"127.0.0.{n}:8480"} for n in (1, 2)},
        "groups": {
            "main": {
                "engine": "postgres",
                "members": {"pg1": {}, "pg2": {}},
                "postgres": {"data_dir": f"{directory}/volume/main", "socket_dir": str(directory)},
            }
        },
    }
    (directory / "quorate.yaml").write_text(json.dumps(tree))
    return run(["create", "main", "--config", str(directory / "quorate.yaml"), "--node", node])


@pytest.mark.parametrize("location", [".", "pgdata", "data", "18/docker", "pgroot/data", "main/pgdata", "main/18/docker"])
def test_create_fails_on_every_member_if_the_volume_already_has_a_cluster(
    location: str, cluster: Path, tmp_path: Path, capsys: pytest.CaptureFixture
) -> None:
    volume = tmp_path / "volume"
    shutil.copytree(cluster, volume / location, ignore=shutil.ignore_patterns("pg_wal", "base"))
    before = set(volume.rglob("*"))
    for node in ("pg2", "pg1"):
        assert create(tmp_path, node) == 1
        assert f" {volume / location} " in capsys.readouterr().err
    assert set(volume.rglob("*")) == before


@pytest.mark.parametrize("location", ["main", "main.quorate.new", "main.before-a1", "other-cluster"])
def test_create_ignores_quorates_own_data_copies_and_unrelated_clusters(location: str, cluster: Path, tmp_path: Path) -> None:
    shutil.copytree(cluster, tmp_path / "volume" / location, ignore=shutil.ignore_patterns("pg_wal", "base"))
    assert create(tmp_path, "pg2") == 0
