import asyncio

from structlog.testing import capture_logs

from agent.coordination import watch as watch_module
from agent.coordination.local.coordinator import LocalCoordinator
from agent.coordination.watch import Then, watch
from agent.decision.transaction import Operation, Verb
from agent.toolkit.clock import SystemClock
from agent.toolkit.errors import CoordinationError
from agent.toolkit.repeated_warning import RepeatedWarning
from tests.polling import WAIT_LIMIT_S


async def test_watch_follows_changes_logs_each_outage_once_and_reads_unchanged_keys_after_it(tmp_path, monkeypatch):
    monkeypatch.setattr(watch_module, "RETRY_DELAY_S", 0)
    coordinator = await LocalCoordinator.open(tmp_path / "store", SystemClock())
    script = iter(("change", "first outage", "same outage", Then.READ, "second outage", Then.STOP))
    seen = []

    async def on_snapshot(snapshot):
        seen.append(sorted(snapshot.entries))
        step = next(script)
        if step == "change":
            await coordinator.transact((Operation(Verb.SET, "keys/a", value=b"1"),), WAIT_LIMIT_S)
            return Then.WAIT
        if isinstance(step, str):
            raise CoordinationError(step)
        return step

    warning = RepeatedWarning("keys.not_read", "", SystemClock())
    with capture_logs() as logs:
        async with asyncio.timeout(WAIT_LIMIT_S):
            await watch(coordinator, "keys/", on_snapshot, warning, on_error=lambda: seen.append("error"), timeout_s=2 * WAIT_LIMIT_S)
    await coordinator.close()
    assert seen == [[], ["keys/a"], "error", ["keys/a"], "error", ["keys/a"], ["keys/a"], "error", ["keys/a"]]
    assert [entry["reason"] for entry in logs if entry["event"] == "keys.not_read"] == ["first outage", "second outage"]
