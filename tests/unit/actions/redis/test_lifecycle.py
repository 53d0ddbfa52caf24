"""Tests that need no server. Those with one are in tests/integration/redis/test_actions.py."""

from pathlib import Path

import pytest

from actions.base import ActionError
from actions.redis.files import is_sealed
from actions.redis.instance import RedisInstance
from actions.redis.lifecycle import Start, Stop
from tests.guards import GUARD
from tests.unit.actions.examples import redis


def instance_in(directory: Path) -> RedisInstance:
    (directory / "data").mkdir()
    return redis(directory, program="/no/such/redis-server")


async def test_start_fails_without_its_config_file_or_program(tmp_path: Path) -> None:
    instance = instance_in(tmp_path)
    with pytest.raises(ActionError, match=r"cannot read .*redis\.conf"):
        await Start(instance).apply(GUARD)
    instance.config_file.write_text("port 1\n")
    with pytest.raises(ActionError, match="/no/such/redis-server"):
        await Start(instance).apply(GUARD)
    assert is_sealed(instance.config_file), "sealed before it is started"


async def test_stopping_a_stopped_server_succeeds(tmp_path: Path) -> None:
    assert await Stop(instance_in(tmp_path)).apply(GUARD) is None
