from pathlib import Path

import pytest

from actions.base import ActionError
from actions.postgres.instance import PostgresInstance
from actions.postgres.pgbackrest_config import Config, parse

PATH = Path("pgbackrest.conf")
SERVER = "[main]\npg1-path=/data\n"
ONE_REPO = f"{SERVER}[global]\nrepo1-path=/one\nrepo1-retention-full=2\n"
TWO_REPOS = f"{ONE_REPO}repo2-path=/two\nrepo2-retention-full=2\n"
RETENTION = ("[global]", "repo1-retention-full-type=time", "repo1-retention-full=30")
INSTANCE = PostgresInstance(node="n1", log_file=Path("/log"), data_dir=Path("/data"), port=5432, socket_dir=Path("/var/run/postgresql"))


def config_of(text: str) -> Config:
    return Config(PATH, "main", tuple(parse(text, PATH)))


@pytest.mark.parametrize(
    ("text", "remedies"),
    [
        (ONE_REPO, []),
        (" [main]\t\r\n# pg1-port=1\r\n\tdb-path = /data/\r\n\r\n[global]\r\nrepo-path=/one\r\nretention-full=2", []),
        (f"{SERVER}[main:backup]\nrepo1-retention-full=2", []),
        (f"{SERVER}[global:expire]\nrepo1-retention-full=2", [RETENTION]),
        (f"{SERVER}[global]\nrepo1-host=other", [RETENTION]),
        (f"{TWO_REPOS}[global:archive-push]\narchive-async=y", []),
        (f"{TWO_REPOS}[global:archive-get]\narchive-async=y", [("[global]", "archive-async=y")]),
        (f"{TWO_REPOS}archive-async=y\n[main:archive-push]\narchive-async=n", [("[main:archive-push]", "archive-async=y")]),
        (f"{ONE_REPO}[global:backup]\nrepo2-path=/two\nrepo2-retention-full=2\n[global]\narchive-async=y", [()]),
        (f"{ONE_REPO}[global:archive-push]\nrepo1-path=/elsewhere", [()]),
        (f"{ONE_REPO}[main:backup]\ndb-port=5433", [("[main:backup]", "db-port=5432")]),
        (f"{ONE_REPO}[main]\ndb-host=other", [()]),
        ("[global]\npg1-path=/data\nrepo1-retention-full=2", [("[main]", "pg1-path=/data")]),
    ],
)
def test_each_problem_lists_the_lines_that_fix_it(text, remedies):
    assert [lines for _, lines in config_of(text).problems(INSTANCE, (2, 59), from_standby=False)] == remedies


@pytest.mark.parametrize(("version", "count"), [((2, 54), 1), ((2, 55), 0), ((3, 0), 0)])
def test_repository_host_is_reported_as_a_problem_before_pgbackrest_2_55(version, count):
    assert len(config_of(f"{ONE_REPO}backup-host=other").problems(INSTANCE, version, from_standby=False)) == count


def test_push_to_one_repository_omits_other_repositories_and_the_queue_limit():
    extra_options = (
        "archive-queue-max=1GB\nrepo-cipher-pass=a\nrepo2-storage-tag=a=1\nrepo2-storage-tag=b=2\n[global:archive-push]\nprocess-max=2"
    )
    assert config_of(TWO_REPOS + extra_options).push_variables(2) == {
        "PGBACKREST_PG1_PATH": "/data",
        "PGBACKREST_PROCESS_MAX": "2",
        "PGBACKREST_REPO2_PATH": "/two",
        "PGBACKREST_REPO2_RETENTION_FULL": "2",
        "PGBACKREST_REPO2_STORAGE_TAG": "a=1:b=2",
    }


@pytest.mark.parametrize("text", ["\n\nkey=SECRET", "[global]\n\nkey SECRET", "[global]\n\n[main] # SECRET=", "[global]\n\n; SECRET"])
def test_an_invalid_line_is_named_by_its_number_and_not_quoted(text):
    with pytest.raises(ActionError, match="line 3 ") as caught:
        config_of(text)
    assert "SECRET" not in str(caught.value)
