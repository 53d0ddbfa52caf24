from pathlib import Path

import pytest

from actions.base import ActionError, Guard
from actions.postgres.instance import sync_setting
from actions.postgres.promotion import UNUSED_NAME, Promote, SetSyncNames
from actions.postgres.session import PostgresSession
from tests.unit.actions.examples import instance


async def no_step(_: str) -> None:
    raise AssertionError("no step may start")


def test_nobody_can_be_called_nobody() -> None:
    assert " " in UNUSED_NAME
    assert UNUSED_NAME in sync_setting((UNUSED_NAME, "b"))


async def test_what_is_down_is_not_promoted(tmp_path: Path) -> None:
    made = instance(data_dir=tmp_path)
    action = Promote(made, PostgresSession(made))
    with pytest.raises(ActionError, match="not running"):
        await action.apply(Guard(permit=lambda: None, step=no_step))


async def test_names_of_what_is_down_cannot_be_set(tmp_path: Path) -> None:
    made = instance(socket_dir=tmp_path)
    with pytest.raises(ActionError, match="cannot connect to"):
        await SetSyncNames(made, PostgresSession(made), ("b",)).apply(Guard(permit=lambda: None, step=no_step))
