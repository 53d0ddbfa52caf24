"""Changes real servers, and tests which of the changes count as harmful."""

from dataclasses import replace
from pathlib import Path

import pytest
import trustme
from pydantic import SecretStr

from actions.postgres.managed_files import with_rules
from actions.redis.instance import Address
from agent.decision.settings import conceal
from agent.decision.view import Inventory
from agent.demo.throwaway_postgres import free_port
from agent.engines.postgres.inventory import read_files
from agent.engines.redis.inventory import read_inventory
from agent.reporting.differences import Pair, differences
from checks.base import RunLog
from checks.network import Progress
from checks.postgres.client import connect, parse_target
from tests.integration.monitoring.test_server_problems import inventories_of, pair  # noqa: F401 - a fixture
from tests.integration.preconditions.test_client import certificate_for
from tests.integration.redis.test_acl_differences import access_of
from tests.plugins.left_out import require_part
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.postgres import PASSWORDS, PostgresServer, all_bin_dirs, copy_new_cluster, oldest_and_newest
from tests.servers.redis import RedisServer
from tests.servers.redis_member import ON_BOTH

pytestmark = [pytest.mark.slow, pytest.mark.extended]


def harms(primary, standby, **options):
    return {entry.name: bool(entry.harm) for entry in differences(Pair("a", primary, "b", standby, **options))}


async def test_only_a_stricter_rule_for_clients_or_a_read_only_default_is_harmful(pair) -> None:  # noqa: F811
    primary, plain = (await inventories_of(a=pair.primary, b=pair.standby)).values()
    server = pair.b.server
    assert ".".join(map(str, plain.server_version)) == server.psql("SHOW server_version").split()[0]
    file = Path(server.psql("SHOW hba_file"))
    before = file.read_bytes()
    for rule, if_missing, if_extra in (
        ("host all shop 192.0.2.0/24 md5", True, False),
        ("host all shop 192.0.2.9/32 md5", True, False),
        ("host all shop all reject", False, True),
        ("host all all 192.0.2.0/32 md5", False, False),
        ("host all shop ::1/128 md5", False, False),
        ("local all shop peer", False, False),
    ):
        file.write_bytes(f"# caf\xe9\n{rule}\n".encode("latin-1") + before)
        changed = await pair.standby.read_inventory()
        options = {"node_hosts": {*map(conceal, ("192.0.2.0", "::1", "localhost"))}, "has_own_rules": True}
        assert harms(changed, plain, **options) == {"same_pg_hba": if_missing}, rule
        assert harms(plain, changed, **options) == {"same_pg_hba": if_extra}, rule
        assert harms(replace(changed, rule_traits=()), plain) == {"same_pg_hba": False}, "not reported"
        file.write_bytes(with_rules(before.decode(), [rule]).encode())
        assert harms(await pair.standby.read_inventory(), plain, **options) == {}
    file.write_bytes(before)
    for value, shown, expected in (("yes", "on", {"postgres_writable": True}), ("off", "off", {})):
        server.psql(f"ALTER SYSTEM SET default_transaction_read_only = {value}")
        server.psql("SELECT pg_reload_conf()")
        await eventually_async(lambda shown=shown: server.psql("SHOW default_transaction_read_only") == shown)
        assert harms(primary, await pair.standby.read_inventory()) == expected


async def files_of(server, setting, text):
    Path(server.psql(f"SHOW {setting}")).write_text(text)
    target = parse_target(f"host=127.0.0.1 port={server.port} user=postgres dbname=postgres", SecretStr(PASSWORDS["postgres"]))
    async with await connect(target, Progress(RunLog())) as connection:
        return Inventory(files=await read_files(connection, WAIT_LIMIT_S, connection.info.server_version))


def add_rules(server, text):
    with Path(server.psql("SHOW hba_file")).open("a") as file:
        file.write(text)


def described(primary, standby):
    return [(entry.sentence, entry.harm) for entry in differences(Pair("a", primary, "b", standby))]


async def test_missing_ca_is_harmful_if_a_rule_verifies_clients(postgres) -> None:
    first, second = (trustme.CA().cert_pem.bytes().decode() for _ in range(2))
    own = certificate_for("db", trustme.CA(), postgres.directory)
    authorities = postgres.directory / "ca.pem"
    authorities.write_text(first)
    postgres.settings |= {"ssl": "on", "ssl_cert_file": own, "ssl_key_file": own, "ssl_ca_file": str(authorities)}
    postgres.write_config()
    postgres.stop()
    postgres.start()
    standby = await files_of(postgres, "ssl_ca_file", first)
    assert harms(await files_of(postgres, "ssl_ca_file", first + second), standby) == {"same_settings": False}
    add_rules(postgres, "hostssl all shop all cert\n")
    primary = await files_of(postgres, "ssl_ca_file", first + second)
    sentence = "the contents of ssl_ca_file differ between a and b (only on a: certificate 2)"
    assert described(primary, standby) == [(sentence, "reject some clients")]
    assert harms(standby, primary) == {"same_settings": False}
    key = trustme.CA().private_key_pem.bytes().decode()
    assert harms(primary, await files_of(postgres, "ssl_ca_file", f"{second}# a comment\n{key}{first}")) == {}
    assert harms(primary, Inventory()) == harms(Inventory(), standby) == {}, "not reported"


@pytest.mark.parametrize("version", oldest_and_newest())
async def test_missing_line_of_a_user_name_map_for_clients_is_harmful(version) -> None:
    with PostgresServer(bin_dir=all_bin_dirs()[version]) as server:
        copy_new_cluster(server)
        server.start()
        add_rules(server, "host all shop all ident map=apps\nhost replication all all ident map=peers\n")
        primary = await files_of(server, "ident_file", "apps a shop\napps b shop\npeers pg2 replicator\n")
        assert harms(primary, await files_of(server, "ident_file", 'apps  "b" shop # old\napps a shop\n')) == {}
        sentence = "the contents of ident_file differ between a and b (only on a: line 1)"
        assert described(primary, await files_of(server, "ident_file", "apps b shop\n")) == [(sentence, "reject some clients")]


@ON_BOTH
async def test_renamed_redis_command_is_harmful_and_its_new_name_is_not_published(redis_binary) -> None:
    inventories = []
    for settings in ({}, {"rename-command": 'EVAL ""'}, {"rename-command": "EVAL hunter2"}):
        with RedisServer(redis_binary, settings=settings) as server:
            server.start()
            inventories.append(await read_inventory(Address("127.0.0.1", server.port), None))
    plain, removed, renamed = inventories
    assert [inventory.disabled_commands for inventory in inventories] == [(), ("eval",), ("eval",)]
    assert "hunter2" not in repr(renamed)
    assert described(plain, removed) == [("the commands differ between a and b (only on a: EVAL)", "reject those commands")]
    assert harms(removed, plain) == harms(replace(plain, pending_restart=("rename-command",)), removed) == {"same_settings": False}
    assert harms(replace(plain, disabled_commands=None), removed) == {}, "not reported"


async def test_redis_replica_that_lacks_a_ca_is_harmful(tmp_path) -> None:
    first, second = (trustme.CA().cert_pem.bytes() for _ in range(2))
    own = tmp_path / "server.pem"
    authorities = tmp_path / "ca.pem"
    trustme.CA().issue_cert("db").private_key_and_cert_chain_pem.write_to_path(own)
    authorities.write_bytes(first + second)
    settings = {"tls-port": str(free_port()), "tls-cert-file": str(own), "tls-key-file": str(own), "tls-ca-cert-file": str(authorities)}
    with RedisServer(require_part("Redis"), settings=settings) as server:
        server.start()
        primary = await read_inventory(Address("127.0.0.1", server.port), None)
        authorities.write_bytes(second)
        assert harms(primary, await read_inventory(Address("127.0.0.1", server.port), None)) == {"same_settings": True}


async def test_a_user_is_harmful_only_without_a_password_in_common() -> None:
    with RedisServer(require_part("Redis")) as server:
        server.start()
        for on_primary, on_replica, is_harmful in (
            ("on >old", "on >old >new", False),
            ("on >old >new", "on >new", False),
            ("on >old", "on nopass", False),
            ("off >old", "on >new", False),
            ("on >new", "on >old", True),
            ("on >old", "off >old", True),
            ("on nopass", "on >new", True),
        ):
            primary, replica = [Inventory(redis=await access_of(server, rules)) for rules in (on_primary, on_replica)]
            assert harms(primary, replica) == {"same_users": is_harmful}, (on_primary, on_replica)


@pytest.mark.parametrize("product", ["Redis", pytest.param("Valkey", marks=pytest.mark.extended)])
async def test_only_the_release_of_redis_limits_what_it_can_load(product) -> None:
    with RedisServer(require_part(product)) as server:
        server.start()
        inventory = await read_inventory(Address("127.0.0.1", server.port), None)
        assert inventory is not None
        assert len(inventory.server_version) == 3
        assert inventory.redis_release == (inventory.server_version[:2] if product == "Redis" else ())
