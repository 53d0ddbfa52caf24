"""Changes real servers, and tests which of the changes count as harmful."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from actions.postgres.managed_files import with_rules
from actions.redis.instance import Address
from agent.decision.settings import conceal
from agent.decision.view import Inventory
from agent.engines.redis.inventory import read_inventory
from agent.reporting.differences import Pair, differences
from tests.integration.monitoring.test_server_problems import inventories_of, pair  # noqa: F401 - a fixture
from tests.integration.redis.test_acl_differences import access_of
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.redis import RedisServer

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
        assert harms(replace(changed, rule_traits=()), plain) == {"same_pg_hba": False}, "an older agent"
        file.write_bytes(with_rules(before.decode(), [rule]).encode())
        assert harms(await pair.standby.read_inventory(), plain, **options) == {}
    file.write_bytes(before)
    for value, shown, expected in (("yes", "on", {"postgres_writable": True}), ("off", "off", {})):
        server.psql(f"ALTER SYSTEM SET default_transaction_read_only = {value}")
        server.psql("SELECT pg_reload_conf()")
        await eventually_async(lambda shown=shown: server.psql("SHOW default_transaction_read_only") == shown)
        assert harms(primary, await pair.standby.read_inventory()) == expected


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


async def test_the_data_format_is_one_that_the_server_can_load() -> None:
    with RedisServer(require_part("Redis")) as server:
        server.start()
        server.do("SAVE")
        inventory = await read_inventory(Address("127.0.0.1", server.port), None)
        assert inventory is not None
        assert 0 < inventory.data_format <= int((server.directory / "dump.rdb").read_bytes()[6:9])
