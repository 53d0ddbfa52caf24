"""The application behind each proxy."""

import pytest

from tests.servers.weighted_proxies import two_sides


@pytest.fixture
async def sides():
    async with two_sides() as both:
        yield both
