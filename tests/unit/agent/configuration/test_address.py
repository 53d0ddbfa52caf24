import pytest

from agent.configuration.address import host_and_port, is_local_only
from agent.configuration.loader import parse
from agent.toolkit.errors import ConfigurationError


@pytest.mark.parametrize(
    ("address", "parts"),
    [
        ("127.0.0.1:8480", ("127.0.0.1", 8480)),
        ("db-1.example.test:1", ("db-1.example.test", 1)),
        ("[2001:db8::1]:8480", ("2001:db8::1", 8480)),
    ],
)
def test_address_is_split_into_host_and_port(address: str, parts: tuple[str, int]) -> None:
    assert host_and_port(address) == parts


@pytest.mark.parametrize(
    "address",
    [
        *("", "127.0.0.1", ":8480", "host:", "host:0", "host:65536", "2001:db8::1:8480", "http://host:1", "a b:1", "host:٣"),
        *("db;}x{:1", "{HOST}:1", "$HOST:1", "192.0.2.256:1", "[:::]:1"),
    ],
)
def test_malformed_address_is_rejected(address: str) -> None:
    with pytest.raises(ValueError, match=r"^expected HOST:PORT"):
        host_and_port(address)


def test_loopback_and_wildcard_hosts_are_local_only() -> None:
    assert all(map(is_local_only, ("127.0.0.1", "::1", "0.0.0.0", "Localhost")))  # noqa: S104 - only a string; nothing binds to it
    assert not any(map(is_local_only, ("192.0.2.1", "db.example.test")))


@pytest.mark.parametrize("host", ["db;}x{", "{MASTER}", "$HOST", "<address>", "a,b", "a..b", "-a", "fe80::1%a;}b{"])
def test_a_node_address_that_could_break_out_of_a_proxy_configuration_is_refused(host: str) -> None:
    text = "coordination: {consul: {url: 'http://HOST:8500'}}\nnodes: {pg1: {address: 'HOST'}}"
    assert parse(text.replace("HOST", "db_1.bücher.test."), "file", {}).nodes["pg1"].address == "db_1.bücher.test."
    with pytest.raises(ConfigurationError) as caught:
        parse(text.replace("HOST", host), "file", {})
    assert [problem.split(": ")[1] for problem in caught.value.problems] == ["coordination.consul.url", "nodes.pg1.address"]
