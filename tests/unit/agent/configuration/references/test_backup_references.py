import pytest

from agent.configuration.model import Configuration, Group
from agent.configuration.references.backup_references import backup_problems

PG = {"pgbackrest": {}}
RESTIC = {"restic": {"repositories": ["/srv/cache"], "env_file": "/etc/restic.env"}}
DAILY = {"schedule": "0 1 * * *"}


@pytest.mark.parametrize(
    ("groups", "expected_paths"),
    [
        ({"a": ("postgres", PG), "b": ("postgres", PG), "c": ("redis", RESTIC)}, []),
        ({"a": ("postgres", PG | {"schedules": [DAILY, DAILY | {"timezone": "Asia/Tokyo"}]})}, []),
        ({"a": ("service", PG)}, ["groups.a.backups"]),
        ({"a": ("postgres", {})}, ["groups.a.backups"]),
        ({"a": ("postgres", RESTIC)}, ["groups.a.backups.restic"]),
        ({"a": ("redis", RESTIC | PG | {"clone": "leader"})}, ["groups.a.backups.pgbackrest", "groups.a.backups.clone"]),
        ({"a": ("redis", RESTIC | {"schedules": [DAILY | {"type": "diff"}]})}, ["groups.a.backups.schedules.0.type"]),
        ({"a": ("postgres", PG | {"schedules": [DAILY, DAILY | {"type": "diff"}]})}, ["groups.a.backups.schedules.1.schedule"]),
        ({"a": ("postgres", PG), "b": ("postgres", {"pgbackrest": {"stanza": "a"}})}, ["groups.b.backups.pgbackrest"]),
        ({"taken": ("postgres", PG)}, ["checks.taken-backup"]),
    ],
)
def test_invalid_backup_settings_are_reported_at_their_keys(groups, expected_paths):
    sections = {
        name: Group.model_validate({"engine": engine, "members": {"n1": {}}, "backups": backups})
        for name, (engine, backups) in groups.items()
    }
    configuration = Configuration.model_construct(groups=sections, checks={"taken-backup": None})
    assert [".".join(map(str, problem.path)) for problem in backup_problems(configuration)] == expected_paths
