import signal
import subprocess
from collections.abc import Sequence
from pathlib import Path
from typing import cast

import pytest

from actions.base import ActionError
from actions.postgres.session import PostgresSession
from actions.postgres.settings import CHECKPOINTER_IDLE, RecoveryStatus, change_settings, read_recovery_status, wait_for_checkpointer_reload
from tests.polling import eventually
from tests.unit.actions.examples import instance


class FakeSession:
    """A session that answers from a table, because the processes of a real server cannot be made to wait on demand."""

    def __init__(self, **answers: object) -> None:
        self.answers = answers
        self.queries: list[str] = []

    async def rows(self, query: object, _parameters: Sequence[object] = (), **_: object) -> list[tuple[object, ...]]:
        self.queries.append(str(query))
        for keyword, answer in self.answers.items():
            if keyword in str(query):
                row = answer() if callable(answer) else answer
                return [cast("tuple[object, ...]", row)]
        return []

    def as_session(self) -> PostgresSession:
        return cast("PostgresSession", self)


def test_standby_position_is_the_greater_of_the_received_and_replayed_lsn() -> None:
    assert RecoveryStatus(in_recovery=True, received_lsn=5, replayed_lsn=7).position_lsn == 7
    assert RecoveryStatus(in_recovery=True, received_lsn=9, replayed_lsn=7).position_lsn == 9


async def test_unknown_position_of_a_standby_is_zero() -> None:
    session = FakeSession(pg_is_in_recovery=(True, None, "0/10"))
    assert await read_recovery_status(session.as_session()) == RecoveryStatus(in_recovery=True, received_lsn=0, replayed_lsn=16)


async def test_overridden_setting_is_reported_by_name(tmp_path: Path) -> None:
    (tmp_path / "postgresql.auto.conf").write_text("primary_slot_name = 'x'\n")
    session = FakeSession(current_setting=("theirs",), pg_settings=("command line",))
    with pytest.raises(ActionError, match="primary_slot_name: it is overridden"):
        await change_settings(instance(data_dir=tmp_path), session.as_session(), {"primary_slot_name": "ours"})


async def test_unchanged_setting_is_not_written_again(tmp_path: Path) -> None:
    (tmp_path / "postgresql.auto.conf").write_text("primary_slot_name = 'x'\n")
    session = FakeSession(current_setting=("x",))
    await change_settings(instance(data_dir=tmp_path), session.as_session(), {"primary_slot_name": "x"})
    assert not any("ALTER" in query for query in session.queries)
    assert any("pg_reload_conf" in query for query in session.queries)


async def test_checkpointer_is_signalled_and_awaited_until_it_is_idle(tmp_path: Path) -> None:
    """A busy checkpointer, such as one in a slow fsync, may not have reloaded yet. That is only certain once it sleeps in its main loop."""
    script = f"trap 'echo hup >> {tmp_path}/hups' HUP; touch {tmp_path}/ready; while :; do sleep 0.05; done"
    child = subprocess.Popen(["/usr/bin/env", "--default-signal=HUP", "/bin/sh", "-c", script], cwd=tmp_path)  # noqa: ASYNC220
    polls = 0

    def checkpointer_activity() -> tuple[int, str]:
        nonlocal polls
        polls += 1
        return child.pid, "DataFileSync" if polls < 8 else CHECKPOINTER_IDLE[0]

    try:
        eventually((tmp_path / "ready").exists)
        await wait_for_checkpointer_reload(instance(data_dir=tmp_path), FakeSession(pg_stat_activity=checkpointer_activity).as_session())
        assert polls >= 8
        eventually((tmp_path / "hups").exists)
    finally:
        child.send_signal(signal.SIGKILL)
        child.wait()
