"""The port filter in the real kernel, in a private network namespace.

tests/integration/failover/test_kernel_fence.py tests real traffic.
"""

import subprocess
import sys
from collections.abc import Iterator
from ipaddress import ip_address
from pathlib import Path

import pytest

from actions.base import ActionError, ActionTooLate
from actions.netfilter import Netfilter, flush_chain
from actions.port import MIN_LEASE_MS, Port, PortExpired, PortFilter, PortFilterState
from tests.polling import eventually
from tests.servers.network_namespace import own_network, ruleset

pytestmark = pytest.mark.smoke

PEERS = (ip_address("192.0.2.2"), ip_address("2001:db8::2"))
VIPS = (ip_address("192.0.2.100"),)
LONG_MS = 60_000


@pytest.fixture
def port() -> Iterator[Port]:
    with own_network():
        fenced_port = Port("main", "h1", 5432, PEERS, VIPS)
        yield fenced_port
        fenced_port.disconnect()


def is_leased(port_filter: PortFilter, max_ms: int = LONG_MS) -> bool:
    return port_filter.state is PortFilterState.LEASED and port_filter.remaining_ms is not None and 0 < port_filter.remaining_ms <= max_ms


def test_rules_are_installed_in_order(port: Port) -> None:
    port.close()
    rows = [row.strip() for row in ruleset().splitlines()]
    assert [row for row in rows if "5432" in row] == [
        "tcp dport 5432 tcp dport @open_h1 accept",
        'tcp dport 5432 iifname "lo" accept',
        "tcp dport 5432 ip saddr 192.0.2.2 ip daddr != 192.0.2.100 accept",
        "tcp dport 5432 ip6 saddr 2001:db8::2 accept",
        "tcp dport 5432 reject with tcp reset",
        "tcp sport 5432 tcp sport @open_h1 accept",
        'tcp sport 5432 oifname "lo" accept',
        "tcp sport 5432 ip daddr 192.0.2.2 ip saddr != 192.0.2.100 accept",
        "tcp sport 5432 ip6 daddr 2001:db8::2 accept",
        "tcp sport 5432 jump empty_h1",
        "tcp sport 5432 drop",
    ]


def test_port_goes_through_closed_leased_and_permanently_open(port: Port) -> None:
    assert port.read() == PortFilter(PortFilterState.MISSING)
    port.close()
    assert port.read() == PortFilter(PortFilterState.CLOSED)
    port.open_for(LONG_MS)
    assert is_leased(port.read())
    port.open_permanently()
    assert port.read() == PortFilter(PortFilterState.PERMANENT)
    port.renew(LONG_MS // 2)
    assert is_leased(port.read(), LONG_MS // 2)
    port.close()
    port.close()
    assert port.read() == PortFilter(PortFilterState.CLOSED)
    assert [PortFilter(state).is_open for state in PortFilterState] == [False, False, True, True]


def test_renewal_can_extend_or_shorten_the_lease(port: Port) -> None:
    port.open_for(1_000)
    port.renew(LONG_MS)
    assert not is_leased(port.read(), 1_000)
    port.renew(1_000)
    assert is_leased(port.read(), 1_000)


def test_an_expired_lease_is_not_renewed(port: Port) -> None:
    port.open_for(MIN_LEASE_MS)
    eventually(lambda: port.read().state is PortFilterState.CLOSED, 5, "the port's lease expires")
    with pytest.raises(PortExpired, match=r"port 5432: it has expired"):
        port.renew(LONG_MS)
    assert port.read() == PortFilter(PortFilterState.CLOSED)


def test_renewal_fails_when_the_filter_is_missing(port: Port) -> None:
    with pytest.raises(PortExpired):
        port.renew(LONG_MS)
    assert port.read() == PortFilter(PortFilterState.MISSING)


@pytest.mark.parametrize("remaining_ms", [MIN_LEASE_MS - 1, 0])
def test_lease_shorter_than_the_minimum_is_refused(port: Port, remaining_ms: int) -> None:
    port.open_for(LONG_MS)
    for call in (port.open_for, port.renew):
        with pytest.raises(ActionTooLate, match=rf"^too little of the lease is left \({remaining_ms} ms\)"):
            call(remaining_ms)
    assert is_leased(port.read())


def test_filter_left_by_an_earlier_run_is_adopted(port: Port) -> None:
    port.open_for(LONG_MS)
    restarted = Port("main", "h1", 5432, PEERS, VIPS)
    assert is_leased(restarted.read())
    restarted.renew(LONG_MS)
    restarted.disconnect()
    assert is_leased(port.read())


def test_flushed_chain_is_detected_and_restored(port: Port) -> None:
    port.open_for(LONG_MS)
    netfilter = Netfilter()
    netfilter.apply_batch((flush_chain(port.table, "out_h1"),))
    netfilter.close()
    assert port.read() == PortFilter(PortFilterState.MISSING)
    port.open_for(LONG_MS)
    assert is_leased(port.read())


def test_two_members_in_one_namespace_are_independent(port: Port) -> None:
    other = Port("main", "h2", 5433, PEERS)
    port.open_for(LONG_MS)
    other.close()
    assert is_leased(port.read())
    other.uninstall()
    assert other.read() == PortFilter(PortFilterState.MISSING)
    assert is_leased(port.read())
    other.disconnect()


def test_uninstall_leaves_no_rules_and_is_idempotent(port: Port) -> None:
    port.uninstall()
    port.open_permanently()
    port.uninstall()
    assert port.read() == PortFilter(PortFilterState.MISSING)
    assert ruleset() == ""
    port.uninstall()


def test_error_without_privileges_names_the_required_capability() -> None:
    """This runs in a separate process, which drops its capabilities permanently."""
    root = Path(__file__).parents[3]
    program = f"""
import os, sys
sys.path.insert(0, {str(root)!r})
from actions.base import ActionError
from actions.port import Port
if os.geteuid() == 0:
    os.setuid(65534)
for call in (Port("main", "h1", 5432, ()).read, Port("main", "h1", 5432, ()).close):
    try:
        call()
    except ActionError as error:
        print(error)
"""
    result = subprocess.run([sys.executable, "-c", program], check=False, capture_output=True, text=True, timeout=240)
    assert result.stdout.splitlines() == ["no permission to change the packet filter (CAP_NET_ADMIN is required)"] * 2, result.stderr


def test_other_kernel_errors_have_specific_messages(port: Port, monkeypatch: pytest.MonkeyPatch) -> None:
    def refuse(*_: object) -> None:
        raise OSError(errors.pop(), "it did not")

    errors = [95, 12]
    monkeypatch.setattr(Netfilter, "apply_batch", refuse)
    for sentence in ("rejected the change: it did not", r"lacks the required packet filter features \(nf_tables: it did not\)"):
        with pytest.raises(ActionError, match=f"{sentence}$"):
            port.close()
