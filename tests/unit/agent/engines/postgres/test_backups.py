import pytest

from agent.engines.postgres.backups import missing_settings

COMMAND = "pgbackrest '--config=/a b' --stanza=main archive-push %p"
CORRECT_SETTINGS = {"archive_mode": "on", "archive_command": COMMAND, "archive_timeout": "60", "wal_keep_size": "1024"}
COMMAND_LINE = "archive_command = 'pgbackrest ''--config=/a b'' --stanza=main archive-push %p'"


@pytest.mark.parametrize(
    ("settings", "rpo_s", "lines"),
    [
        ({}, 300, []),
        ({"archive_command": "/usr/local/bin/pgbackrest-wrapper %p"}, 300, []),
        ({"archive_command": "pgbackrest --stanza other archive-push %p"}, 300, [COMMAND_LINE]),
        ({"archive_mode": "off", "archive_command": "(disabled)"}, 300, ["archive_mode = on", COMMAND_LINE]),
        ({"archive_mode": "always", "archive_library": "basic_archive"}, 300, ["archive_mode = on", "archive_library = ''"]),
        ({"archive_timeout": "0", "wal_keep_size": "0"}, 300, ["archive_timeout = 60", "wal_keep_size = 1GB"]),
        ({}, 30, ["archive_timeout = 15"]),
    ],
)
def test_missing_settings_lists_the_lines_to_add_to_postgresql_conf(settings, rpo_s, lines):
    assert [" = ".join(setting) for setting in missing_settings(CORRECT_SETTINGS | settings, COMMAND, "main", rpo_s)] == lines
