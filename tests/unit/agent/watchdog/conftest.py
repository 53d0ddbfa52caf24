"""The watchdog keeps its one socket to the kernel for life; a test does not."""

from __future__ import annotations

from collections.abc import Iterator

import pytest

from agent.watchdog import address


@pytest.fixture(autouse=True)
def line_closed_in_the_end() -> Iterator[None]:
    yield
    close_line()


def close_line() -> None:
    """The next question opens another, in the network where it is asked."""
    if address._netlink_socket.cache_info().currsize:
        address._netlink_socket().close()
        address._netlink_socket.cache_clear()
