from pathlib import Path

import pytest

from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.node.wiring import open_coordinator
from agent.toolkit.errors import ConfigurationError, CoordinationError
from tests.unit.agent.configuration.conftest import BASE
from tests.unit.agent.node_harness import ShiftedClock, fast_directory


def configuration(text: str = BASE) -> Configuration:
    return parse(text, "base.yaml", {})


async def test_configured_local_coordinator_is_opened_and_a_corrupt_file_is_refused() -> None:
    with fast_directory() as directory:
        text = BASE.replace("/var/lib/quorate/coordination.sqlite", f"{directory}/store.db")
        coordinator = await open_coordinator(configuration(text), ShiftedClock())
        assert f"{directory}/store.db" in coordinator.description
        await coordinator.close()
        (directory / "store.db").write_bytes(b"no database" * 1000)
        with pytest.raises(CoordinationError):
            await open_coordinator(configuration(text), ShiftedClock())


async def test_opening_consul_reads_the_token_file_but_sends_no_request(tmp_path: Path) -> None:
    token = tmp_path / "token"
    consul = f"consul: {{url: 'http://127.0.0.1:1', prefix: here, token_file: {token}}}"
    text = BASE.replace("local: {path: /var/lib/quorate/coordination.sqlite}", consul)
    with pytest.raises(ConfigurationError, match=f"cannot read {token}"):
        await open_coordinator(configuration(text), ShiftedClock())
    token.write_text("secret\n")
    coordinator = await open_coordinator(configuration(text), ShiftedClock())
    assert coordinator.description.startswith("Consul at http://127.0.0.1:1, key prefix here/")
    with pytest.raises(CoordinationError):
        await coordinator.identity()
    await coordinator.close()
