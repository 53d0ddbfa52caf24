"""The test runner never reports success for a test that failed or did not run. With CI=true, a skipped test is a failure."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from tests import run
from tests.install import needs
from tests.install.parts import Missing, Part
from tests.plugins.left_out import BUILDING, DEFAULT_ONLY
from tests.polling import eventually
from tests.tidy import code

pytestmark = pytest.mark.slow

CONFTEST = 'pytest_plugins = ["tests.plugins.left_out"]\n'
CONFIGURATION = '[tool.pytest.ini_options]\naddopts = "--import-mode=importlib --strict-markers"\nmarkers = ["walk"]\n'
PASSES = "def test_passes():\n    pass\n"
FAILS = "def test_fails():\n    assert False\n"
LEAVES_OUT = 'from tests.plugins.left_out import left_out\n\ndef test_left_out():\n    left_out("no moon", "wait for night")\n'


@pytest.fixture
def repository(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """An empty repository for the runner to work on. The plugins are imported from the real one."""
    (tmp_path / "tests").mkdir()
    (tmp_path / "tests/conftest.py").write_text(CONFTEST, encoding="utf-8")
    (tmp_path / "pyproject.toml").write_text(CONFIGURATION, encoding="utf-8")
    monkeypatch.setattr(run, "ROOT", tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(code.ROOT))
    monkeypatch.setenv("PYTHONDONTWRITEBYTECODE", "1")
    monkeypatch.setenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD", "1")  # saves a second per run
    for name in ("CI", BUILDING, DEFAULT_ONLY, "PYTEST_ADDOPTS", "PYTEST_XDIST_WORKER", "PYTEST_CURRENT_TEST"):
        monkeypatch.delenv(name, raising=False)
    return tmp_path


def write_tier(repository: Path, tier: str, **texts: str) -> run.Tier:
    """Create a tier with these test files."""
    directory = repository / "tests" / tier
    directory.mkdir(exist_ok=True)
    for name, text in texts.items():
        (directory / f"test_{name}.py").write_text(text, encoding="utf-8")
    return run.Tier(tier, workers=1)


def summary_of(outcomes: list[run.Outcome], capfd: pytest.CaptureFixture[str], missing: tuple[Missing, ...] = ()) -> tuple[int, list[str]]:
    """Return the exit code and the last two lines of the report."""
    capfd.readouterr()
    exit_code = run.report(outcomes, missing)
    return exit_code, capfd.readouterr().out.splitlines()[-2:]


def test_background_tier_runs_concurrently_and_is_counted(
    repository: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.delenv("PYTEST_DISABLE_PLUGIN_AUTOLOAD")
    creates_marker = "from pathlib import Path\n\ndef test_begun():\n    Path('begun').touch()\n"
    waits = "import os, time\n\ndef test_waits():\n    while not os.path.exists('begun'):\n        time.sleep(0.01)\n"
    tiers = [
        write_tier(repository, "unit", a=waits),
        replace(write_tier(repository, "worlds", b=creates_marker, c=FAILS), in_background=True),
    ]
    outcomes = run.run(tiers)
    assert "assert False" in capfd.readouterr().out
    assert [(outcome.name, outcome.total("passed"), outcome.failed) for outcome in outcomes] == [("unit", 1, 0), ("worlds", 1, 1)]


def test_plain_skip_is_listed_as_left_out_but_an_inapplicable_test_is_not(repository: Path, capfd: pytest.CaptureFixture[str]) -> None:
    skips = "import pytest\n\n@pytest.mark.skipif(True, reason='no sun')\ndef test_skipped(): ...\n"
    not_applicable = 'from tests.plugins.left_out import does_not_apply\n\ndef test_promise():\n    does_not_apply("it flies")\n'
    lines = summary_of(run.run([write_tier(repository, "unit", a=skips, b=not_applicable, c=PASSES)]), capfd)[1]
    assert lines[0] == "1 passed, 0 failed, 2 skipped"
    assert lines[1] == "LEFT OUT: no sun (skipped without a way to get it: tests/unit/test_a.py::test_skipped)"


def test_left_out_test_fails_in_ci(repository: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CI", "true")
    outcomes = run.run([write_tier(repository, "unit", a=PASSES, b=LEAVES_OUT)])
    assert "nothing may be missing: no moon (wait for night)" in capfd.readouterr().out
    assert summary_of(outcomes, capfd) == (1, ["1 passed, 1 failed", "Nothing was left out."])


def test_unavailable_part_is_reported_and_fails_in_ci(capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> None:
    part = Part("sextant", "find the way", "buy one", lambda: None, lambda _: None, "nothing")
    missing = (Missing(part, "sold out"),)
    outcomes = [run.Outcome("unit", counts={"unit": {"passed": 1}})]
    monkeypatch.delenv("CI", raising=False)
    left_out = "LEFT OUT: sextant, needed to find the way (buy one)"
    assert summary_of(outcomes, capfd, missing) == (0, ["1 passed, 0 failed", left_out])
    monkeypatch.setenv("CI", "true")
    assert summary_of(outcomes, capfd, missing) == (1, ["1 passed, 1 failed", left_out])


def test_failure_is_counted_and_sets_the_exit_code(repository: Path, capfd: pytest.CaptureFixture[str]) -> None:
    tiers = [write_tier(repository, "unit", a=FAILS), write_tier(repository, "lab", b=PASSES)]
    assert summary_of(run.run(tiers), capfd) == (1, ["1 passed, 1 failed", "Nothing was left out."])


def test_collection_error_is_a_failure(repository: Path, capfd: pytest.CaptureFixture[str]) -> None:
    exit_code, lines = summary_of(run.run([write_tier(repository, "unit", a=PASSES, b="import nowhere\n")]), capfd)
    assert exit_code != 0
    assert not lines[0].endswith(" 0 failed")


@pytest.mark.parametrize("texts", [{}, {"a": "# no test here\n"}], ids=["no file", "no test"])
def test_an_empty_tier_is_an_error(repository: Path, capfd: pytest.CaptureFixture[str], texts: dict[str, str]) -> None:
    exit_code, lines = summary_of(run.run([write_tier(repository, "lab", x=PASSES), write_tier(repository, "unit", **texts)]), capfd)
    assert exit_code != 0
    assert lines[0] == "1 passed, 1 failed"


def test_tier_also_runs_its_extra_directories(repository: Path, capfd: pytest.CaptureFixture[str]) -> None:
    write_tier(repository, "lab", b=PASSES)
    assert (
        summary_of(run.run([replace(write_tier(repository, "unit", a=PASSES), extra_dirs=("lab",))]), capfd)[1][0] == "2 passed, 0 failed"
    )


@pytest.mark.parametrize(("builds", "expected"), [(True, "2 passed, 0 failed"), (False, "1 passed, 2 failed")], ids=["built", "failed"])
def test_only_tests_that_need_a_part_wait_for_its_build(
    repository: Path, capfd: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch, builds: bool, expected: str
) -> None:
    """The build ends only after the second test has run. If it fails, the postponed test and the missing part both count with CI=true."""
    monkeypatch.setenv("CI", "true")
    monkeypatch.setenv("PATH", str(repository))
    monkeypatch.setenv("XDG_CACHE_HOME", str(repository))

    def build(_: object) -> None:
        eventually((repository / "ran").exists)
        if builds:
            (repository / "consul").touch(0o755)

    requires = 'from tests.plugins.left_out import require_part\n\ndef test_lease():\n    require_part("Consul")\n'
    tier = write_tier(repository, "unit", a=requires, b="def test_other():\n    open('ran', 'w').close()\n")
    exit_code = run.prepare_and_run([tier], [replace(needs.PARTS["Consul"], obtain=build)], ["the stars"])
    lines = capfd.readouterr().out.splitlines()
    assert exit_code == int(not builds)
    assert lines[lines.index(expected) + 2] == "  - the stars"


def test_make_test_fails_a_test_that_needs_a_program_reserved_for_make_test_all(repository: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv(DEFAULT_ONLY, "1")
    requires = 'from tests.plugins.left_out import require_part\n\ndef test_page():\n    require_part("Chromium")\n'
    assert [outcome.failed for outcome in run.run([write_tier(repository, "unit", a=requires)])] == [1]
