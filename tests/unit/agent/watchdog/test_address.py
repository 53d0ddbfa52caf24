import errno
import socket
import struct

import pytest

from agent.watchdog import address
from agent.watchdog.address import Address, delete_message, is_assigned, parse_address, remove_address
from tests.polling import eventually
from tests.unit.actions.netns import ip, veth_pair
from tests.unit.agent.watchdog.conftest import close_netlink_socket


def test_ipv4_and_ipv6_addresses_are_parsed() -> None:
    assert parse_address("192.0.2.100/24") == Address(socket.AF_INET, bytes([192, 0, 2, 100]), 24)
    assert parse_address("2001:db8::64/128") == Address(socket.AF_INET6, bytes.fromhex("20010db8000000000000000000000064"), 128)


@pytest.mark.parametrize(
    "text", ["", "/", "192.0.2.100", "192.0.2.100/", "192.0.2.100/33", "2001:db8::1/129", "192.0.2/24", "x/24", "192.0.2.1/-1", "::/\u0664"]
)
def test_invalid_address_is_parsed_as_none(text: str) -> None:
    assert parse_address(text) is None


def test_netlink_delete_message_has_the_expected_bytes() -> None:
    ipv4 = delete_message(Address(socket.AF_INET, bytes([192, 0, 2, 100]), 24), 5, 9)
    assert ipv4 == struct.pack("=IHHII", 32, 21, 5, 9, 0) + struct.pack("=BBBBI", 2, 24, 0, 0, 5) + struct.pack(
        "=HH4B", 8, 2, 192, 0, 2, 100
    )
    ipv6 = delete_message(Address(socket.AF_INET6, bytes(16), 64), 5, 9)
    assert len(ipv6) == struct.unpack_from("=I", ipv6)[0] == 16 + 8 + 2 * 20


def test_address_assigned_to_this_host_is_detected(loopback_address: str) -> None:
    assert is_assigned(f"{loopback_address}/{128 if ':' in loopback_address else 8}") is True


@pytest.mark.parametrize("text", ["192.0.2.77/24", "2001:db8::7/64", "none"])
def test_other_address_is_not_detected(text: str) -> None:
    assert is_assigned(text) is False


@pytest.mark.parametrize(("text", "flags"), [("192.0.2.100/24", ()), ("192.0.2.100/32", ()), ("2001:db8::100/64", ("nodad",))])
@pytest.mark.smoke
def test_secondary_address_in_the_same_network_is_detected_and_removed(text: str, flags: tuple[str, ...]) -> None:
    """A VIP is such an address."""
    with veth_pair():
        close_netlink_socket()  # a socket stays in the network namespace in which it was opened
        assert is_assigned(text) is False
        ip("addr", "add", text, "dev", "near", *flags)
        eventually(lambda: is_assigned(text), what="the kernel has a local route for it")
        assert remove_address(text) == ""
        assert is_assigned(text) is False
        close_netlink_socket()


@pytest.mark.smoke
def test_ipv6_address_is_removed_whatever_its_prefix_length() -> None:
    """keepalived assigns it as /128."""
    with veth_pair():
        close_netlink_socket()
        ip("addr", "add", "2001:db8::100/128", "dev", "near", "nodad")
        eventually(lambda: is_assigned("2001:db8::100/64"), what="it is assigned")
        assert remove_address("2001:db8::100/64") == ""
        assert is_assigned("2001:db8::100/64") is False
        close_netlink_socket()


def test_removing_an_unassigned_address_does_nothing() -> None:
    """For an unprivileged user, the kernel refuses before it checks the address, and the message names the missing capability."""
    problem = remove_address("192.0.2.100/24")
    assert problem == "" or "EPERM" in problem
    assert remove_address("nonsense") == "nonsense is not a valid address"


def test_kernel_error_is_returned_as_a_message(monkeypatch: pytest.MonkeyPatch) -> None:
    class BusyNetlinkSocket:
        def send(self, _: bytes) -> None:
            return

        def recv(self, _: int) -> bytes:
            return struct.pack("=IHHIIi", 20, 2, 0, 1, 0, -errno.EBUSY)

    monkeypatch.setattr(address, "_netlink_socket", BusyNetlinkSocket)
    assert remove_address("192.0.2.100/24").endswith("(EBUSY)")
