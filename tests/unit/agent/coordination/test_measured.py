from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from agent.coordination.coordinator import Committed, Refused
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.measured import MeasuredCoordinator, Request, RequestOutcome
from agent.decision.transaction import Operation, Verb
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError

Measurements = list[tuple[Request, RequestOutcome]]


@pytest.fixture
def measurements() -> Measurements:
    return []


@pytest.fixture
async def measured(tmp_path: Path, measurements: Measurements) -> AsyncIterator[MeasuredCoordinator]:
    def record(request: Request, outcome: RequestOutcome, duration_s: float) -> None:
        assert duration_s > 0
        measurements.append((request, outcome))

    inner = await LocalCoordinator.open(tmp_path / "c.sqlite", SystemClock())
    yield MeasuredCoordinator(inner, SystemClock(), record)
    await inner.close()


async def test_results_are_passed_through_and_each_request_is_measured(measured: MeasuredCoordinator, measurements: Measurements) -> None:
    write = Operation(Verb.CAS, "g/key", index=0, value=b"1")
    assert isinstance(await measured.transact((write,), 5), Committed)
    assert isinstance(await measured.transact((write,), 5), Refused)
    snapshot = await measured.read("g/", 5)
    assert snapshot.entries["g/key"].value == b"1"
    session = await measured.open_session("test")
    assert await measured.session_is_alive(session)
    await measured.close_session(session)
    assert measurements == [
        (Request.TRANSACT, RequestOutcome.ANSWERED),
        (Request.TRANSACT, RequestOutcome.REFUSED),
        (Request.READ, RequestOutcome.ANSWERED),
        *[(Request.SESSION, RequestOutcome.ANSWERED)] * 3,
    ]
    assert measured.description
    assert await measured.identity()


async def test_waits_are_not_measured(measured: MeasuredCoordinator, measurements: Measurements) -> None:
    await measured.wait("g/", 0, 0.05)
    assert measurements == []


async def test_failed_request_is_not_measured_as_answered(measured: MeasuredCoordinator, measurements: Measurements) -> None:
    await measured.close()
    with pytest.raises(CoordinationError):
        await measured.read("g/", 0.2)
    assert measurements[0][0] is Request.READ
    assert measurements[0][1] is not RequestOutcome.ANSWERED
