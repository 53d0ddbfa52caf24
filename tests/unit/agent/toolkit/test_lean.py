from __future__ import annotations

import inspect
import subprocess
import sys
from dataclasses import FrozenInstanceError, dataclass, field, replace
from importlib import import_module
from pathlib import Path

import pytest

from agent.toolkit.lean import lazy_dataclass_methods, without

UNUSED = "xdrlib_of_a_test"


@pytest.fixture(autouse=True)
def unused(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A library that nobody has imported."""
    (tmp_path / f"{UNUSED}.py").write_text("", encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.delitem(sys.modules, UNUSED, raising=False)


def test_a_library_that_is_left_out_cannot_be_imported_until_afterwards() -> None:
    with without(UNUSED), pytest.raises(ImportError):
        import_module(UNUSED)
    assert import_module(UNUSED) is sys.modules[UNUSED]


def test_nor_is_it_lost_by_an_error() -> None:
    with pytest.raises(KeyError), without(UNUSED):
        raise KeyError
    import_module(UNUSED)


def test_one_that_is_there_already_stays() -> None:
    before = import_module(UNUSED)
    with without(UNUSED):
        assert import_module(UNUSED) is before
    assert import_module(UNUSED) is before


def test_an_agent_imports_only_what_its_configuration_asks_for(tmp_path: Path) -> None:
    """What each kind brings along comes with the kind; what is for people at a terminal comes never."""
    command = [sys.executable, "-X", "importtime", "-m", "agent", "agent", "--config", str(tmp_path / "nowhere.yaml")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=240, check=False)
    assert done.returncode == 78
    names = [line.rpartition("|")[2].strip() for line in done.stderr.splitlines() if line.startswith("import time:")]
    imported = {name.partition(".")[0] for name in names if "." in name}  # an import that was refused is named, too, without parts
    assert {"structlog", "pydantic"} <= imported
    heavy = {"rich", "pygments", "requests", "aiohttp", "psycopg", "pyroute2", "redis", "sqlite3", "docker"}
    assert imported & heavy == set()


def test_a_dataclass_with_lazy_methods_behaves_like_any_other() -> None:
    with lazy_dataclass_methods():

        @dataclass(frozen=True, slots=True, order=True)
        class Mark:
            epoch: int
            note: str = field(default="", compare=False, repr=False)

    assert list(inspect.signature(Mark).parameters) == ["epoch", "note"]
    assert Mark(1, "a") == Mark(1, "b") != replace(Mark(1), epoch=2)
    assert Mark(1) != (1,)
    assert Mark(1) < Mark(2)
    assert len({Mark(1, "a"), Mark(1, "b"), Mark(2)}) == 2
    assert repr(Mark(1, "a")).endswith("Mark(epoch=1)")
    with pytest.raises(FrozenInstanceError):
        Mark(1).epoch = 2  # type: ignore[misc]
    with pytest.raises(FrozenInstanceError):
        del Mark(1).epoch


def test_a_lazy_dataclass_is_compiled_in_one_step() -> None:
    """On every Python version. An audit hook cannot be removed, so this needs its own process."""
    script = """
import dataclasses, sys
from agent.toolkit.lean import lazy_dataclass_methods
sys.addaudithook(lambda event, _: event == "compile" and print(event))
with lazy_dataclass_methods():
    dataclasses.make_dataclass("Mark", [("epoch", int)], frozen=True, namespace={"__doc__": "A mark."})
"""
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True, timeout=240, check=True)
    assert done.stdout.split() == ["compile"]
