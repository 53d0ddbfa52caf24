import re
from pathlib import Path

import pytest

from agent.toolkit.system.machine import boot_id, machine_id


def test_machine_id_is_stable_and_empty_if_unreadable(monkeypatch: pytest.MonkeyPatch) -> None:
    assert machine_id() == machine_id()

    def fail(*_: object, **__: object) -> str:
        raise FileNotFoundError

    monkeypatch.setattr(Path, "read_text", fail)
    assert machine_id() == ""


def test_boot_id_is_a_stable_uuid() -> None:
    assert re.fullmatch(r"[0-9a-f-]{36}", boot_id())
    assert boot_id() == boot_id()
