"""Requests that a real BIND refuses, and how they are reported."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from actions.base import ActionError
from actions.endpoint import Leader
from tests.guards import GUARD
from tests.plugins.left_out import require_part
from tests.polling import eventually
from tests.servers.name_servers import ZONE, BindServer, answers
from tests.unit.actions.dns.test_rfc2136 import LEADER, endpoint

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def primary() -> Iterator[BindServer]:
    with BindServer(require_part("BIND")) as server:
        server.start()
        yield server


@pytest.mark.parametrize(
    ("options", "said"),
    [
        ({"name": "other"}, "the key may not change these names"),
        ({"zone": "elsewhere.test"}, "127.0.0.1 gave no authoritative answer for elsewhere.test (REFUSED)"),
        ({"tsig_file": None}, "refused the update"),
        ({"tsig_file": Path("/no/such.key")}, "tsig_file: cannot read /no/such.key: No such file or directory"),
        ({"server": "127.0.0.1:1"}, "cannot query 127.0.0.1: Connection refused"),
    ],
)
async def test_each_refusal_is_one_sentence(primary: BindServer, options: dict[str, Any], said: str) -> None:
    with pytest.raises(ActionError) as refused:
        await endpoint(primary, **options).update(LEADER, GUARD)
    assert said in str(refused.value)


@pytest.mark.parametrize(
    ("text", "said"),
    [
        ("secret", "contains no key"),
        ('key "quorate" { algorithm hmac-sha256; };', "contains no key"),
        ('key "quorate" { algorithm hmac-sha256; secret "hunter2"; };', "not valid base64"),
        ('key "quorate" { algorithm hmac-sha256-80; secret "aHVudGVyMg=="; };', "unsupported algorithm hmac-sha256-80"),
        ('key "stranger" { algorithm hmac-sha256; secret "aHVudGVyMg=="; };', "rejected the key"),
    ],
)
async def test_a_wrong_key_file(primary: BindServer, tmp_path: Path, text: str, said: str) -> None:
    file = tmp_path / "tsig.key"
    file.write_text(text, encoding="ascii")
    with pytest.raises(ActionError, match=said) as refused:
        await endpoint(primary, name="rw", tsig_file=file).update(Leader("pg-main", 99, "pg1", "192.0.2.99"), GUARD)
    assert "hunter2" not in str(refused.value)


async def test_an_old_key_is_taken_by_the_name_that_its_file_has_for_it() -> None:
    with BindServer(require_part("BIND")) as old:
        old.key_file.write_text(old.key_file.read_text().replace("hmac-sha256", "hmac-md5"))
        old.start()
        await endpoint(old).update(LEADER, GUARD)
        assert answers("127.0.0.1", old.port, f"db.{ZONE}", "A")


async def test_a_server_that_hangs_is_given_up(primary: BindServer) -> None:
    with BindServer(require_part("BIND")) as frozen:
        frozen.start()
        frozen.freeze()
        with pytest.raises(ActionError, match="did not respond within 3 s"):
            await endpoint(frozen).read_state(LEADER)
    assert eventually(lambda: answers("127.0.0.1", primary.port, ZONE, "SOA"))


@pytest.mark.parametrize(("below", "wildcard"), [("a", "A 192.0.2.77"), ("cname", "CNAME elsewhere.invalid.")])
@pytest.mark.parametrize(("kind", "target"), [("A", "192.0.2.11"), ("CNAME", "lb.east.invalid.")])
async def test_a_name_that_a_wildcard_covers_is_created(primary: BindServer, below: str, wildcard: str, kind: str, target: str) -> None:
    parent = f"{below}-{kind.lower()}.any"
    primary.update(f"add *.{parent}.{ZONE} 5 {wildcard}")
    await endpoint(primary, name=f"db.{parent}", addresses={"pg1": (target,)}).update(LEADER, GUARD)
    assert answers(primary.address, primary.port, f"db.{parent}.{ZONE}", kind) == {target: 5}


async def test_a_name_with_other_records_keeps_its_address_instead_of_becoming_an_alias(primary: BindServer) -> None:
    primary.update(f"add app.{ZONE} 5 A 192.0.2.77", f'add app.{ZONE} 5 TXT "v=spf1 -all"')
    with pytest.raises(ActionError, match=f"app.{ZONE} cannot be a CNAME because it has TXT records"):
        await endpoint(primary, name="app", addresses={"pg1": ("lb.east.invalid",)}).update(LEADER, GUARD)
    assert answers(primary.address, primary.port, f"app.{ZONE}", "A") == {"192.0.2.77": 5}
