from pathlib import Path

import pytest

from actions.base import ActionError, Guard
from actions.postgres.instance import sync_setting
from actions.postgres.promotion import Promote
from actions.postgres.session import PostgresSession
from actions.postgres.sync_names import UNUSED_NAME, SetSyncNames
from tests.unit.actions.examples import instance


async def no_step(_: str) -> None:
    raise AssertionError("no step may start")


def test_unused_sync_name_cannot_be_a_node_name() -> None:
    assert " " in UNUSED_NAME
    assert UNUSED_NAME in sync_setting((UNUSED_NAME, "b"))


async def test_stopped_server_is_not_promoted(tmp_path: Path) -> None:
    pg_instance = instance(data_dir=tmp_path)
    action = Promote(pg_instance, PostgresSession(pg_instance))
    with pytest.raises(ActionError, match="not running"):
        await action.apply(Guard(permit=lambda: None, step=no_step))


async def test_sync_names_cannot_be_set_on_a_stopped_server(tmp_path: Path) -> None:
    pg_instance = instance(socket_dir=tmp_path)
    with pytest.raises(ActionError, match="cannot connect to"):
        await SetSyncNames(pg_instance, PostgresSession(pg_instance), ("b",)).apply(Guard(permit=lambda: None, step=no_step))
