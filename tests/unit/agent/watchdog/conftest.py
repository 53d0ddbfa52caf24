"""The watchdog keeps its netlink socket open for its whole life. Tests close it afterwards."""

from collections.abc import Iterator

import pytest

from agent.watchdog import address


@pytest.fixture(autouse=True)
def close_netlink_socket_afterwards() -> Iterator[None]:
    yield
    close_netlink_socket()


def close_netlink_socket() -> None:
    """Close the cached socket. The next request opens a new one, in the network namespace that is current then."""
    if address._netlink_socket.cache_info().currsize:
        address._netlink_socket().close()
        address._netlink_socket.cache_clear()
