"""Requests that a real BIND refuses, and how they are reported."""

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
from tests.unit.actions.dns.test_rfc2136 import LEADER, make_endpoint

pytestmark = pytest.mark.slow


@pytest.fixture(scope="module")
def primary() -> Iterator[BindServer]:
    with BindServer(require_part("BIND")) as server:
        server.start()
        yield server


@pytest.mark.parametrize(
    ("options", "message"),
    [
        ({"name": "other"}, "the key may not change these names"),
        ({"zone": "elsewhere.test"}, "127.0.0.1 gave no authoritative answer for elsewhere.test (REFUSED)"),
        ({"tsig_file": None}, "refused the update"),
        ({"tsig_file": Path("/no/such.key")}, "tsig_file: cannot read /no/such.key: No such file or directory"),
        ({"server": "127.0.0.1:1"}, "cannot query 127.0.0.1: Connection refused"),
    ],
)
async def test_each_refusal_has_a_clear_message(primary: BindServer, options: dict[str, Any], message: str) -> None:
    with pytest.raises(ActionError) as caught:
        await make_endpoint(primary, **options).update(LEADER, GUARD)
    assert message in str(caught.value)


@pytest.mark.parametrize(
    ("text", "message"),
    [
        ("secret", "contains no key"),
        ('key "quorate" { algorithm hmac-sha256; };', "contains no key"),
        ('key "quorate" { algorithm hmac-sha256; secret "hunter2"; };', "not valid base64"),
        ('key "quorate" { algorithm hmac-sha256-80; secret "aHVudGVyMg=="; };', "unsupported algorithm hmac-sha256-80"),
        ('key "stranger" { algorithm hmac-sha256; secret "aHVudGVyMg=="; };', "rejected the key"),
    ],
)
async def test_invalid_key_file_is_reported_without_its_secret(primary: BindServer, tmp_path: Path, text: str, message: str) -> None:
    file = tmp_path / "tsig.key"
    file.write_text(text, encoding="ascii")
    with pytest.raises(ActionError, match=message) as caught:
        await make_endpoint(primary, name="rw", tsig_file=file).update(Leader("pg-main", 99, "pg1", "192.0.2.99"), GUARD)
    assert "hunter2" not in str(caught.value)


async def test_legacy_hmac_md5_key_is_accepted() -> None:
    with BindServer(require_part("BIND")) as server:
        server.key_file.write_text(server.key_file.read_text().replace("hmac-sha256", "hmac-md5"))
        server.start()
        await make_endpoint(server).update(LEADER, GUARD)
        assert answers("127.0.0.1", server.port, f"db.{ZONE}", "A")


async def test_request_to_a_hung_server_times_out(primary: BindServer) -> None:
    with BindServer(require_part("BIND")) as frozen:
        frozen.start()
        frozen.freeze()
        with pytest.raises(ActionError, match="did not respond within 3 s"):
            await make_endpoint(frozen).read_state(LEADER)
    assert eventually(lambda: answers("127.0.0.1", primary.port, ZONE, "SOA"))


@pytest.mark.parametrize(("label", "wildcard"), [("a", "A 192.0.2.77"), ("cname", "CNAME elsewhere.invalid.")])
@pytest.mark.parametrize(("kind", "target"), [("A", "192.0.2.11"), ("CNAME", "lb.east.invalid.")])
async def test_a_name_that_a_wildcard_covers_is_created(primary: BindServer, label: str, wildcard: str, kind: str, target: str) -> None:
    parent = f"{label}-{kind.lower()}.any"
    primary.update(f"add *.{parent}.{ZONE} 5 {wildcard}")
    await make_endpoint(primary, name=f"db.{parent}", addresses={"pg1": (target,)}).update(LEADER, GUARD)
    assert answers(primary.address, primary.port, f"db.{parent}.{ZONE}", kind) == {target: 5}


async def test_cname_update_is_refused_for_a_name_that_has_other_records(primary: BindServer) -> None:
    primary.update(f"add app.{ZONE} 5 A 192.0.2.77", f'add app.{ZONE} 5 TXT "v=spf1 -all"')
    with pytest.raises(ActionError, match=f"app.{ZONE} cannot be a CNAME because it has TXT records"):
        await make_endpoint(primary, name="app", addresses={"pg1": ("lb.east.invalid",)}).update(LEADER, GUARD)
    assert answers(primary.address, primary.port, f"app.{ZONE}", "A") == {"192.0.2.77": 5}


async def test_key_that_may_not_change_cnames_creates_a_name_under_a_wildcard_but_leaves_a_real_cname() -> None:
    for owner in ("*", "rw"):
        with BindServer(require_part("BIND"), records=f"{owner} CNAME elsewhere.invalid.") as server:
            server.start()
            endpoint = make_endpoint(server, name="rw")
            if owner == "*":
                await endpoint.update(LEADER, GUARD)
                assert answers(server.address, server.port, f"rw.{ZONE}", "A") == {"192.0.2.11": 5}
                continue
            with pytest.raises(ActionError, match=r"may not change .*CNAME"):
                await endpoint.update(LEADER, GUARD)
            assert answers(server.address, server.port, f"rw.{ZONE}", "CNAME") == {"elsewhere.invalid.": 60}
            assert answers(server.address, server.port, f"_quorate.rw.{ZONE}", "TXT") == {}
