"""Tests that Postgres starts and replicates after Kubernetes has applied `fsGroup` to its volume."""

import contextlib
import stat
from dataclasses import replace

import pytest
import trustme
from structlog.testing import capture_logs

from actions.postgres.files import renew_passfile
from actions.postgres.lifecycle import Start
from actions.postgres.replication import Follow
from tests.servers.postgres import PostgresServer, chown_to_os_user, initdb_with_tls, oldest_and_newest
from tests.servers.postgres_member import member, new_server, standby_of


def mode_of(path):
    return stat.S_IMODE(path.stat().st_mode)


def apply_fs_group(directory):
    for path in (directory, *directory.rglob("*")):
        with contextlib.suppress(FileNotFoundError):
            if not path.is_symlink():
                path.chmod(mode_of(path) | (0o2770 if path.is_dir() else 0o660))


async def test_standby_with_tls_starts_and_streams_after_its_files_became_group_writable(postgres_bin):
    authority = trustme.CA()
    with PostgresServer(bin_dir=postgres_bin) as primary:
        initdb_with_tls(primary, authority)
        primary.start()
        with standby_of(primary, "n2") as standby:
            standby.stop()
            standby.settings |= {"ssl": "on"}
            standby.write_config()
            client_key = standby.data_dir.with_name("client.pem")
            authority.issue_cert("replicator").private_key_and_cert_chain_pem.write_to_path(client_key)
            client_key.chmod(0o600)
            chown_to_os_user(client_key)
            async with member(primary, "n1") as n1, member(standby, "n2") as n2:
                instance = replace(n2.instance, tls={"sslmode": "require", "sslcert": str(client_key), "sslkey": str(client_key)})
                apply_fs_group(standby.data_dir.parent)
                with capture_logs() as entries:
                    await n2.do(Start(instance, n2.session))
                repaired = {entry["path"] for entry in entries if entry["event"] == "postgres.mode_corrected"}
                assert repaired == {str(standby.data_dir), str(standby.data_dir / "server.key"), str(client_key)}
                assert standby.psql("SHOW ssl") == "on"
                await n2.do(Follow(instance, n2.session, n1.upstream))

                apply_fs_group(standby.data_dir.parent)  # as when another pod mounts the volume
                renew_passfile(n2.instance)
                assert mode_of(n2.instance.passfile) == 0o600


@pytest.mark.extended
async def test_modes_that_postgres_accepts_are_kept():
    with new_server(oldest_and_newest()[0]) as server:
        server.data_dir.chmod(0o2750)
        async with member(server, "n1") as node:
            await node.do(Start(node.instance, node.session))
        assert mode_of(server.data_dir) == 0o2750
