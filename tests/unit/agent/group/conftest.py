"""The fixture for tests that need one node's executor context."""

from collections.abc import AsyncIterator

import pytest

from tests.unit.agent.node_harness import NodeHarness, node_harness


@pytest.fixture
async def harness() -> AsyncIterator[NodeHarness]:
    async with node_harness() as node:
        yield node
