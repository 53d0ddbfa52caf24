"""Counts the requests that the backup check sends to a real S3 server."""

from collections.abc import Awaitable
from pathlib import Path

import pytest

from actions.postgres.archive_history import segment_name, segment_number
from actions.postgres.backup_files import NEWEST_MAX_AGE_S, OLDER_MAX_AGE_S
from actions.postgres.stanza_owner import RENEW_INTERVAL_S
from agent.configuration.loader import parse
from agent.engines.postgres.backups import PostgresBackups, stanza_of
from agent.jobs.backups.check import READ_TEST_INTERVAL_S, WRITE_TEST_INTERVAL_S
from agent.jobs.backups.repository_monitor import READ_INTERVAL_S
from tests.servers.pgbackrest import Repositories
from tests.servers.postgres import OS_USER, PostgresServer, copy_new_cluster
from tests.servers.seaweedfs import BUCKET, SeaweedFS

pytestmark = [pytest.mark.extended, pytest.mark.timeout(600)]
DAY_S = 86400
SEGMENT_BYTES = 1 << 24
OLD_DIRECTORIES = 170
"""As after 30 days with a segment a minute."""
BACKUPS = 30
MAX_DAILY_REQUESTS = 23_000 // 3


def configuration_text(server: PostgresServer, config: Path) -> str:
    postgres = f"data_dir: {server.data_dir}, socket_dir: {server.socket_dir}, port: {server.port}, bin_dir: {server.bin_dir}"
    return f"""
coordination: {{local: {{path: {server.directory}/coordination.sqlite}}}}
nodes: {{pg1: {{address: 127.0.0.1}}}}
groups:
  main:
    engine: postgres
    members: {{pg1: {{}}}}
    postgres: {{{postgres}, admin: {{user: postgres}}{f", os_user: {OS_USER}" if OS_USER else ""}}}
    backups: {{pgbackrest: {{config: {config}}}}}
"""


async def test_idle_group_sends_few_requests_however_large_its_archive_is_and_still_finds_holes() -> None:
    with SeaweedFS() as s3, s3.client() as bucket, Repositories() as repositories, PostgresServer() as server:

        async def requests_of(operation: Awaitable[object]) -> int:
            before = s3.requests()
            await operation
            return s3.requests() - before

        def put_segments(numbers: range) -> list[str]:
            names = (segment_name(1, number, SEGMENT_BYTES) for number in numbers)
            keys = [f"pgbackrest/archive/main/{repository.archive_id}/{name[:16]}/{name}-{'0' * 40}.lz4" for name in names]
            for key in keys:
                bucket.put_object(Bucket=BUCKET, Key=key, Body=b"x")
            return keys

        repositories.options |= s3.repository_options(1)
        config = repositories.configure(server)
        copy_new_cluster(server)
        first = 256 * (OLD_DIRECTORIES + 1) - 64
        server.run("pg_resetwal", "-l", segment_name(1, first, SEGMENT_BYTES), str(server.data_dir))
        server.start()
        configuration = parse(configuration_text(server, config), "quorate.yaml", {})
        tool = PostgresBackups(configuration, "main", "pg1")
        stanza = stanza_of(configuration, "main", "pg1")
        await tool.prepare()
        await stanza.back_up(1, "full", from_standby=False, on_progress=lambda _: None)
        server.psql("ALTER SYSTEM SET archive_command = ''")  # from here on, only the check sends requests
        server.psql("SELECT pg_reload_conf()")
        repository = await stanza.readable(1)
        last = max(segment_number(name, SEGMENT_BYTES) for name in await stanza.archived(repository))
        await tool.read(1)
        keys = put_segments(range(last + 1, first + 64 + 2))
        assert not (await tool.read(1)).is_broken
        bucket.delete_object(Bucket=BUCKET, Key=keys[0])  # its directory is no longer the newest
        assert (await tool.read(1)).is_broken
        put_segments(range(last + 1, last + 2))
        assert not (await tool.read(1)).is_broken

        small = await requests_of(tool.read(1))
        put_segments(range(0, 256 * OLD_DIRECTORIES, 256))
        await tool.read(1)
        assert await requests_of(tool.read(1)) == small

        await tool.renew_claim(repository)
        listing = await requests_of(stanza.backup_file_sizes(repository, repository.backups[0].label))
        daily = {
            "claim": await requests_of(tool.renew_claim(repository)) * DAY_S / RENEW_INTERVAL_S,
            "reading": small * DAY_S / READ_INTERVAL_S,
            "files of backups": listing * (2 * DAY_S / NEWEST_MAX_AGE_S + BACKUPS * DAY_S / OLDER_MAX_AGE_S),
            "standby's read test": await requests_of(tool.access_problem(1)) * DAY_S / READ_TEST_INTERVAL_S,
            "standby's write test": await requests_of(tool.write_problem(1)) * DAY_S / WRITE_TEST_INTERVAL_S,
        }
        print(daily)  # noqa: T201 - the figures of docs/backups.md
        assert all(daily.values())
        assert sum(daily.values()) <= MAX_DAILY_REQUESTS

        repositories.options |= {"repo1-s3-key-secret": "revoked"}
        repositories.configure(server)
        assert "(HTTP 403)" in await tool.write_problem(1)
