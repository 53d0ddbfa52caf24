from __future__ import annotations

import errno
import socket
import struct

import pytest

from agent.watchdog import address
from agent.watchdog.address import Address, delete_message, is_assigned, parse_address, remove_address
from tests.polling import eventually
from tests.unit.actions.netns import ip, wired
from tests.unit.agent.watchdog.conftest import close_line


def test_both_families_are_read() -> None:
    assert parse_address("192.0.2.100/24") == Address(socket.AF_INET, bytes([192, 0, 2, 100]), 24)
    assert parse_address("2001:db8::64/128") == Address(socket.AF_INET6, bytes.fromhex("20010db8000000000000000000000064"), 128)


@pytest.mark.parametrize(
    "text", ["", "/", "192.0.2.100", "192.0.2.100/", "192.0.2.100/33", "2001:db8::1/129", "192.0.2/24", "x/24", "192.0.2.1/-1", "::/\u0664"]
)
def test_nothing_else_is(text: str) -> None:
    assert parse_address(text) is None


def test_the_message_byte_by_byte() -> None:
    four = delete_message(Address(socket.AF_INET, bytes([192, 0, 2, 100]), 24), 5, 9)
    assert four == struct.pack("=IHHII", 32, 21, 5, 9, 0) + struct.pack("=BBBBI", 2, 24, 0, 0, 5) + struct.pack(
        "=HH4B", 8, 2, 192, 0, 2, 100
    )
    six = delete_message(Address(socket.AF_INET6, bytes(16), 64), 5, 9)
    assert len(six) == struct.unpack_from("=I", six)[0] == 16 + 8 + 2 * 20


@pytest.mark.parametrize(
    ("text", "here"), [("127.0.0.1/8", True), ("::1/128", True), ("192.0.2.77/24", False), ("2001:db8::7/64", False), ("none", False)]
)
def test_an_address_of_this_host_is_known(text: str, here: bool) -> None:
    assert is_assigned(text) is here


@pytest.mark.parametrize(("text", "more"), [("192.0.2.100/24", ()), ("192.0.2.100/32", ()), ("2001:db8::100/64", ("nodad",))])
def test_a_second_address_of_the_same_network_is_known(text: str, more: tuple[str, ...]) -> None:
    """A VIP is such an address."""
    with wired():
        close_line()  # a socket stays in the network namespace in which it was opened
        assert is_assigned(text) is False
        ip("addr", "add", text, "dev", "near", *more)
        eventually(lambda: is_assigned(text), what="the kernel has a local route for it")
        assert remove_address(text) == ""
        assert is_assigned(text) is False
        close_line()


def test_an_ipv6_address_falls_whatever_its_prefix() -> None:
    """keepalived assigns it as /128."""
    with wired():
        close_line()
        ip("addr", "add", "2001:db8::100/128", "dev", "near", "nodad")
        eventually(lambda: is_assigned("2001:db8::100/64"), what="it is assigned")
        assert remove_address("2001:db8::100/64") == ""
        assert is_assigned("2001:db8::100/64") is False
        close_line()


def test_where_it_does_not_stand_there_is_nothing_to_do() -> None:
    """For an unprivileged user, the kernel refuses before it checks the address, and the message names the missing capability."""
    said = remove_address("192.0.2.100/24")
    assert said == "" or "EPERM" in said
    assert remove_address("nonsense") == "nonsense is not a valid address"


def test_a_refusal_is_a_sentence(monkeypatch: pytest.MonkeyPatch) -> None:
    class Line:
        def send(self, _: bytes) -> None:
            return

        def recv(self, _: int) -> bytes:
            return struct.pack("=IHHIIi", 20, 2, 0, 1, 0, -errno.EBUSY)

    monkeypatch.setattr(address, "_netlink_socket", Line)
    assert remove_address("192.0.2.100/24").endswith("(EBUSY)")
