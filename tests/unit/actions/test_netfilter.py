"""Tests against the real kernel, in a private network namespace. The rules are read back with `nft`."""

import errno
from collections.abc import Iterator
from ipaddress import ip_address

import pytest

from actions import netfilter, netlink_messages
from actions.netfilter import Hook, Netfilter, NetfilterError
from tests.servers.network_namespace import own_network, ruleset

pytestmark = pytest.mark.smoke

TABLE = "quorate_t"


@pytest.fixture
def client() -> Iterator[Netfilter]:
    with own_network():
        connection = Netfilter()
        yield connection
        connection.close()


def table_setup() -> tuple[netfilter.Message, ...]:
    return (
        netfilter.new_table(TABLE),
        netfilter.new_port_set(TABLE, "open"),
        netfilter.new_chain(TABLE, "in", Hook.INPUT, -10),
        netfilter.new_chain(TABLE, "out", Hook.OUTPUT, 5),
    )


def test_creating_the_table_sets_and_chains_is_idempotent(client: Netfilter) -> None:
    client.apply_batch(table_setup())
    client.apply_batch((*table_setup(), netfilter.add_port(TABLE, "open", 5432, None)))
    client.apply_batch(table_setup())
    assert client.find_element(TABLE, "open", 5432) == netfilter.Element(None)
    assert (client.count_in_table(TABLE), client.count_rules(TABLE, "in")) == (3, 0)
    assert "type filter hook input priority filter - 10; policy accept;" in ruleset()


def test_lookup_of_a_missing_table_or_set_element_returns_none(client: Netfilter) -> None:
    assert client.count_in_table(TABLE) is None
    assert client.count_rules(TABLE, "in") is None
    assert client.find_element(TABLE, "open", 5432) is None
    client.apply_batch(table_setup())
    assert client.find_element(TABLE, "open", 5432) is None


def test_batch_is_atomic(client: Netfilter) -> None:
    client.apply_batch(table_setup())
    with pytest.raises(NetfilterError) as caught:
        client.apply_batch((netfilter.add_port(TABLE, "open", 1, None), netfilter.delete_port(TABLE, "open", 2)))
    assert caught.value.errno == errno.ENOENT
    assert client.find_element(TABLE, "open", 1) is None
    client.apply_batch((netfilter.add_port(TABLE, "open", 1, None),))
    with pytest.raises(NetfilterError) as caught:
        client.apply_batch((netfilter.add_port(TABLE, "open", 2, None), netfilter.add_port(TABLE, "open", 1, None)))
    assert caught.value.errno == errno.EEXIST
    assert client.find_element(TABLE, "open", 2) is None


def test_element_with_a_timeout_reports_its_remaining_time(client: Netfilter) -> None:
    client.apply_batch((*table_setup(), netfilter.add_port(TABLE, "open", 5432, 60_000)))
    element = client.find_element(TABLE, "open", 5432)
    assert element is not None
    assert element.remaining_ms is not None
    assert 50_000 < element.remaining_ms <= 60_000
    client.apply_batch((netfilter.flush_set(TABLE, "open"),))
    assert client.find_element(TABLE, "open", 5432) is None


def test_each_expression_produces_the_expected_nft_rule(client: Netfilter) -> None:
    v4 = ip_address("192.0.2.2")
    v6 = ip_address("2001:db8::2")
    vip = ip_address("192.0.2.9")
    rules = [
        (Hook.INPUT, netfilter.tcp_port(5432, Hook.INPUT) + netfilter.port_in_set("open", Hook.INPUT) + netfilter.accept()),
        (Hook.INPUT, netfilter.tcp_port(5432, Hook.INPUT) + netfilter.loopback(Hook.INPUT) + netfilter.drop()),
        (Hook.INPUT, netfilter.peer_traffic(v4, (vip, v6), Hook.INPUT) + netfilter.accept()),
        (Hook.INPUT, netfilter.tcp_port(5432, Hook.INPUT) + netfilter.reject_with_reset()),
        (Hook.OUTPUT, netfilter.tcp_port(5432, Hook.OUTPUT) + netfilter.port_in_set("open", Hook.OUTPUT) + netfilter.accept()),
        (Hook.OUTPUT, netfilter.loopback(Hook.OUTPUT) + netfilter.accept()),
        (Hook.OUTPUT, netfilter.peer_traffic(v6, (vip, v6), Hook.OUTPUT) + netfilter.accept()),
        (Hook.OUTPUT, netfilter.tcp_port(5432, Hook.OUTPUT) + netfilter.tcp_flag(netfilter.RST) + netfilter.accept()),
    ]
    client.apply_batch((*table_setup(), *(netfilter.new_rule(TABLE, "in" if hook is Hook.INPUT else "out", rule) for hook, rule in rules)))
    text = [row.strip() for row in ruleset().splitlines()]
    assert text[text.index("type filter hook input priority filter - 10; policy accept;") + 1 :][:4] == [
        "tcp dport 5432 tcp dport @open accept",
        'tcp dport 5432 iifname "lo" drop',
        "ip saddr 192.0.2.2 ip daddr != 192.0.2.9 accept",
        "tcp dport 5432 reject with tcp reset",
    ]
    assert text[text.index("type filter hook output priority filter + 5; policy accept;") + 1 :][:4] == [
        "tcp sport 5432 tcp sport @open accept",
        'oifname "lo" accept',
        "ip6 daddr 2001:db8::2 ip6 saddr != 2001:db8::2 accept",
        "tcp sport 5432 tcp flags & rst == rst accept",
    ]
    assert client.count_rules(TABLE, "in") == 4


def test_chains_sets_and_table_can_be_deleted(client: Netfilter) -> None:
    client.apply_batch((*table_setup(), netfilter.new_rule(TABLE, "in", netfilter.drop())))
    client.apply_batch((netfilter.flush_chain(TABLE, "in"), netfilter.delete_chain(TABLE, "in"), netfilter.delete_chain(TABLE, "out")))
    client.apply_batch((netfilter.delete_set(TABLE, "open"),))
    assert client.count_in_table(TABLE) == 0
    client.apply_batch((netfilter.delete_table(TABLE),))
    assert client.count_in_table(TABLE) is None


def test_closed_connection_reopens_on_next_use(client: Netfilter) -> None:
    client.apply_batch(table_setup())
    client.close()
    client.close()
    assert client.count_in_table(TABLE) == 3


def test_parsing_stops_at_a_malformed_reply() -> None:
    assert list(netlink_messages.split_attributes(b"\x00\x00\x01\x00" + b"more")) == []
    assert list(netlink_messages.split_messages(bytes(32))) == []
