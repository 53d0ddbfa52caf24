import pytest
from pydantic import ValidationError

from actions.dns.consul import ConsulOptions
from actions.dns.options import parse_server
from actions.dns.powerdns import PowerDnsOptions
from actions.dns.rfc2136_options import Rfc2136Options
from actions.dns.route53_options import Route53Options


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("192.0.2.53", ("192.0.2.53", 53)),
        ("192.0.2.53:5353", ("192.0.2.53", 5353)),
        ("ns1.example.test:54", ("ns1.example.test", 54)),
        ("2001:db8::53", ("2001:db8::53", 53)),
        ("[2001:db8::53]:5353", ("2001:db8::53", 5353)),
    ],
)
def test_server_is_parsed_with_or_without_a_port(text: str, expected: tuple[str, int]) -> None:
    assert parse_server(text) == expected


@pytest.mark.parametrize("text", ["", "192.0.2.53:", "192.0.2.53:0", "192.0.2.53:70000", "a b", "1:2:3:4", "user@host", "[::1"])
def test_invalid_server_is_rejected(text: str) -> None:
    with pytest.raises(ValueError, match="expected"):
        parse_server(text)


def test_full_names_are_qualified_with_the_zone_and_lowercased() -> None:
    options = Rfc2136Options(provider="rfc2136", name=("DB", "rw.db", "@"), zone="Example.Test.", server="192.0.2.53")
    assert options.full_names == ("db.example.test", "rw.db.example.test", "example.test")
    assert ConsulOptions(provider="consul", name="db").names == ("db",)


@pytest.mark.parametrize(("name", "relative"), [("db.example.test", "db"), ("example.test", "@"), (("a", "b.c.Example.test."), "b.c")])
def test_name_that_includes_the_zone_is_rejected(name: str, relative: str) -> None:
    with pytest.raises(ValidationError, match=f"expected name: {relative}, relative to the zone"):
        Rfc2136Options(provider="rfc2136", name=name, zone="example.test", server="192.0.2.53")


@pytest.mark.parametrize("name", ["", "db..x", "-db", "db-", "*.db", "d" * 64, ()])
def test_invalid_name_is_rejected(name: object) -> None:
    with pytest.raises(ValidationError):
        ConsulOptions(provider="consul", name=name)  # type: ignore[arg-type]  # invalid on purpose


@pytest.mark.parametrize("url", ["192.0.2.53:8081", "ftp://x", "http://u:p@x", "http://x?a=b", "http://", "http://x:99999", "http://[::1"])
def test_invalid_api_url_is_rejected(url: str) -> None:
    with pytest.raises(ValidationError):
        PowerDnsOptions(provider="powerdns", name="db", zone="example.test", url=url)


def test_health_check_requires_a_failover_record() -> None:
    with pytest.raises(ValidationError, match="health_check requires set_identifier"):
        Route53Options(provider="route53", name="db", zone="example.test", zone_id="Z1", health_check="abc")
