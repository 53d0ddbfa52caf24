from __future__ import annotations

from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.toolkit.errors import ConfigurationError, CoordinationError
from agent.wiring import open_coordinator
from tests.unit.agent.configuration.conftest import BASE
from tests.unit.agent.stage import ShiftedClock, swift_folder


def configured(text: str = BASE) -> Configuration:
    return parse(text, "base.yaml", {})


async def test_the_coordinator_that_is_configured() -> None:
    with swift_folder() as folder:
        text = BASE.replace("/var/lib/quorate/coordination.sqlite", f"{folder}/store.db")
        coordinator = await open_coordinator(configured(text), ShiftedClock())
        assert f"{folder}/store.db" in coordinator.description
        await coordinator.close()
        (folder / "store.db").write_bytes(b"no database" * 1000)
        with pytest.raises(CoordinationError):
            await open_coordinator(configured(text), ShiftedClock())


async def test_consul_is_not_asked_before_it_is_needed_but_its_files_are_read(tmp_path: Path) -> None:
    token = tmp_path / "token"
    consul = f"consul: {{url: 'http://127.0.0.1:1', prefix: here, token_file: {token}}}"
    text = BASE.replace("local: {path: /var/lib/quorate/coordination.sqlite}", consul)
    with pytest.raises(ConfigurationError, match=f"cannot read {token}"):
        await open_coordinator(configured(text), ShiftedClock())
    token.write_text("secret\n", encoding="utf-8")
    coordinator = await open_coordinator(configured(text), ShiftedClock())
    assert coordinator.description.startswith("Consul at http://127.0.0.1:1, key prefix here/")
    with pytest.raises(CoordinationError):
        await coordinator.identity()
    await coordinator.close()
