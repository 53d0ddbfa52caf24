from __future__ import annotations

import subprocess
import sys
from importlib import import_module
from pathlib import Path

import pytest

from agent.toolkit.optional_imports import blocked_import

MODULE_NAME = "xdrlib_of_a_test"


@pytest.fixture(autouse=True)
def unimported_module(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Create a module that has not been imported yet."""
    (tmp_path / f"{MODULE_NAME}.py").write_text("", encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, MODULE_NAME, raising=False)


def test_blocked_module_cannot_be_imported_until_the_block_ends() -> None:
    with blocked_import(MODULE_NAME), pytest.raises(ImportError):
        import_module(MODULE_NAME)
    assert import_module(MODULE_NAME) is sys.modules[MODULE_NAME]


def test_block_ends_even_after_an_exception() -> None:
    with pytest.raises(KeyError), blocked_import(MODULE_NAME):
        raise KeyError
    import_module(MODULE_NAME)


def test_module_that_is_already_imported_is_not_blocked() -> None:
    before = import_module(MODULE_NAME)
    with blocked_import(MODULE_NAME):
        assert import_module(MODULE_NAME) is before
    assert import_module(MODULE_NAME) is before


def test_agent_imports_only_what_its_configuration_needs(tmp_path: Path) -> None:
    """The libraries of each engine or check are imported on first use, and those for terminal output are never imported."""
    command = [sys.executable, "-X", "importtime", "-m", "agent", "agent", "--config", str(tmp_path / "nowhere.yaml")]
    process = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False)
    assert process.returncode == 78
    names = [line.rpartition("|")[2].strip() for line in process.stderr.splitlines() if line.startswith("import time:")]
    imported = {name.partition(".")[0] for name in names if "." in name}  # a blocked import is listed too, but none of its submodules
    assert {"structlog", "pydantic"} <= imported
    heavy = {"rich", "pygments", "requests", "aiohttp", "psycopg", "pyroute2", "redis", "sqlite3", "docker"}
    assert imported & heavy == set()
