import subprocess
import sys
from importlib.metadata import EntryPoint

import pytest

from agent.toolkit.extras import install_command
from checks import loading
from checks.loading import KindUnavailable, UnknownKind, known_kinds, load_kind


def plug_in(monkeypatch: pytest.MonkeyPatch, value: str) -> None:
    points = [EntryPoint("plugged", value, loading.ENTRY_POINTS)]
    monkeypatch.setattr(loading, "entry_points", lambda *, group: points if group == loading.ENTRY_POINTS else [])
    loading.plugins.cache_clear()


@pytest.fixture(autouse=True)
def _clear_kinds_cache() -> object:
    loading.plugins.cache_clear()
    yield None
    loading.plugins.cache_clear()


def test_known_check_types_exclude_helper_modules() -> None:
    assert set(known_kinds()) >= {"http", "postgres", "tcp"}
    assert not {"base", "loading", "network", "units", "postgres_client", "postgres_facts"} & set(known_kinds())


@pytest.mark.parametrize("kind", ["http", "postgres", "tcp"])
def test_a_kind_is_loaded_by_its_name(kind: str) -> None:
    assert load_kind(kind).kind == kind


def test_unknown_kind_error_suggests_the_nearest_name() -> None:
    with pytest.raises(UnknownKind, match=r"unknown check type 'postgress' .known types: .*; did you mean postgres\?$"):
        load_kind("postgress")


@pytest.mark.extended
def test_listing_and_loading_kinds_imports_only_the_needed_libraries() -> None:
    script = (
        "import sys; from checks.loading import known_kinds, load_kind; known_kinds();"
        "print([m for m in ('psycopg', 'aiohttp') if m in sys.modules]);"
        "load_kind('tcp'); print([m for m in ('psycopg', 'aiohttp') if m in sys.modules]);"
        "load_kind('http'); print([m for m in ('psycopg', 'aiohttp') if m in sys.modules])"
    )
    output = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True, timeout=240).stdout
    assert output.splitlines() == ["[]", "[]", "['aiohttp']"]


@pytest.mark.extended
def test_missing_client_library_is_named_in_the_error() -> None:
    script = (
        "import sys; sys.modules['psycopg'] = None; from checks.loading import load_kind\n"
        "try: load_kind('postgres')\n"
        "except LookupError as error: print(error)"
    )
    output = subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True, timeout=240).stdout
    assert output.strip() == "checks of type 'postgres' cannot be used: the Python package psycopg is not installed"


def test_a_plugin_is_found_by_its_entry_point(monkeypatch: pytest.MonkeyPatch) -> None:
    plug_in(monkeypatch, "checks.tcp:TcpCheck")
    assert "plugged" in known_kinds()
    assert load_kind("plugged").__name__ == "TcpCheck"


@pytest.mark.parametrize("value", ["no_such_package:Check", "checks.tcp:TcpOptions", "checks.tcp:Missing"])
def test_broken_plugin_is_reported_as_unavailable(monkeypatch: pytest.MonkeyPatch, value: str) -> None:
    plug_in(monkeypatch, value)
    with pytest.raises(KindUnavailable, match=r"^checks of type 'plugged' cannot be used: .*"):
        load_kind("plugged")


@pytest.mark.extended
@pytest.mark.parametrize(("kind", "extra"), [("dns", "dns")])
def test_a_missing_optional_package_names_its_extra(kind: str, extra: str) -> None:
    script = f"import sys; sys.modules[{extra!r}] = None; from checks.loading import load_kind; load_kind({kind!r})"
    output = subprocess.run([sys.executable, "-c", script], check=False, capture_output=True, text=True, timeout=240).stderr
    assert output.endswith(f"{install_command(extra)}\n")
