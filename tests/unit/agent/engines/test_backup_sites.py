from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.configuration.sections.backups import Backups
from agent.engines.backup_sites import pgbackrest_host, repository_sites
from agent.toolkit.system.mounts import file_server
from tests.unit.agent.configuration.references.test_site_references import THREE_SITES


@pytest.mark.parametrize(
    ("repository", "site"),
    [
        ("sftp:backup@e1:/srv/restic", "east"),
        ("sftp://backup@W1:2222//srv/restic", "west"),
        ("rest:https://user:secret@e2:8000/", "east"),
        ("s3:http://w1:9000/bucket", "west"),
        ("s3:s3.example.test/bucket", None),
        ("b2:e1:path", None),
        ("rest:http://[broken/", None),
    ],
)
def test_repository_is_in_the_site_of_the_node_that_serves_it(repository, site):
    configuration = parse(THREE_SITES, "f", {})
    backups = Backups(restic={"repositories": (repository,), "env_file": "/env"})
    groups = {"pg": configuration.groups["pg"].model_copy(update={"backups": backups})}
    assert repository_sites(configuration.model_copy(update={"groups": groups}), "pg", "e1") == {1: site}


@pytest.mark.parametrize(
    ("options", "host"),
    [
        ({"repo2-host": "e1"}, "e1"),
        ({"repo2-type": "s3", "repo2-s3-endpoint": "https://e2:9000"}, "e2"),
        ({"repo2-type": "sftp", "repo2-sftp-host": "192.0.2.11"}, "192.0.2.11"),
        ({"repo2-type": "s3", "repo2-host": "e1", "repo2-s3-endpoint": "s3.example.test"}, "s3.example.test"),
        ({"repo2-type": "gcs", "repo1-host": "e1"}, None),
    ],
)
def test_host_of_a_pgbackrest_repository_is_the_one_that_stores_it(options, host):
    assert pgbackrest_host(options, 2, None) == host


def test_file_server_is_that_of_the_nearest_mount(tmp_path):
    mounts = tmp_path / "mounts"
    mounts.write_text(
        "/dev/sda1 / ext4\ne1:/export /mnt/a nfs4\n/dev/sdb1 /mnt/a/local ext4\n//w1/share /mnt/b cifs\n[2001:db8::1]:/ /c nfs\n"
    )
    found = [file_server(Path(path), mounts) for path in ("/mnt/a/repo", "/mnt/a/local/repo", "/mnt/b", "/c/d", "/var/lib")]
    assert found == ["e1", None, "w1", "2001:db8::1", None]
