"""Selects the tests of a run, their number of workers, and the directory for the default tier's temporary files.

A bare `pytest` runs the default tier, as `make test` does. `--smoke` and `--shard NAME` select the others. A file or directory below tests/
that is named without any of these runs all its tests.
"""

import os
import re
import tempfile
from itertools import chain, groupby, islice
from pathlib import Path

import pytest

from agent.demo.disk_speed import is_slow
from agent.toolkit.clock import SystemClock
from tests.install import needs
from tests.install.parts import CannotObtain
from tests.install.versions import ENDS
from tests.scratch import DEFAULT_TIER_BYTES, scratch_base
from tests.shards import SHARDS, shard_of, versions_of

TESTS = Path(__file__).resolve().parents[1]
DEFAULT_TESTS = "not extended"
VERSIONS_LEFT_OUT = pytest.StashKey[str]()
MAX_WORKERS = 4
WORKERS_PER_CORE = 2
"""Many tests wait for a server."""


def pytest_addoption(parser: pytest.Parser) -> None:
    parser.addoption("--default", action="store_true", help="run only the tests of make test, even in a named file or directory")
    parser.addoption("--smoke", action="store_true", help="run the tests of make smoke")
    parser.addoption("--shard", choices=SHARDS, metavar="NAME", help="run one shard of make test-all")
    parser.addoption("--versions", choices=ENDS, help="use these servers of docs/install.md; default: the shard's, or the distribution's")


def pytest_configure(config: pytest.Config) -> None:
    option = config.option
    is_requested = bool(option.versions)
    option.versions = option.versions or (option.shard and versions_of(option.shard))
    if option.versions and not hasattr(config, "workerinput"):  # the workers inherit the environment
        try:
            needs.use_versions(option.versions)
        except CannotObtain as error:
            if is_requested:
                raise pytest.UsageError(str(error)) from None
            config.stash[VERSIONS_LEFT_OUT] = f"the distribution's servers were used: {error}"


def pytest_terminal_summary(terminalreporter: pytest.TerminalReporter, config: pytest.Config) -> None:
    if VERSIONS_LEFT_OUT in config.stash:
        terminalreporter.write_line(config.stash[VERSIONS_LEFT_OUT], yellow=True)


@pytest.hookimpl(tryfirst=True)
def pytest_cmdline_main(config: pytest.Config) -> None:
    """Set the tier's options before xdist reads them. Its workers parse the command line again, and do the same."""
    option = config.option
    is_bare = not option.markexpr and all(Path(argument).resolve() in (TESTS, TESTS.parent) for argument in config.args)
    if option.shard:
        workers = SHARDS[option.shard].workers
        option.ignore = [*(option.ignore or ()), str(TESTS / "bench")]
        option.timeout = option.timeout or SHARDS[option.shard].timeout_s
    elif option.smoke:
        workers = 1
        option.markexpr = "smoke"
    elif option.default or is_bare:
        tempfile.tempdir = scratch_base(DEFAULT_TIER_BYTES)
        workers = min(MAX_WORKERS, WORKERS_PER_CORE * len(os.sched_getaffinity(0)))
        if not hasattr(config, "workerinput") and is_slow(tempfile.tempdir, SystemClock()):
            workers = 1
        option.default = True
        option.markexpr = f"{DEFAULT_TESTS} and ({option.markexpr})" if option.markexpr else DEFAULT_TESTS
        option.ignore = [*(option.ignore or ()), str(TESTS / "tidy")]
    else:
        return
    if hasattr(config, "workerinput"):
        return
    if option.numprocesses is None and not option.usepdb and option.capture != "no":
        option.numprocesses = workers
    if option.numprocesses and option.dist == "no":
        option.dist = "worksteal"


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """Do not even import a file that has no test of the tier."""
    if not collection_path.match("test_*.py"):
        return None
    text = collection_path.read_text()
    is_extended = re.search(r"^pytestmark.*mark\.extended", text, re.MULTILINE) is not None
    has_smoke_tests = "mark.smoke" in text or "loopback_address" in text  # that fixture marks its IPv6 case
    return (config.option.default and is_extended) or (config.option.smoke and not has_smoke_tests) or None


@pytest.hookimpl(trylast=True)
def pytest_collection_modifyitems(config: pytest.Config, items: list[pytest.Item]) -> None:
    if config.option.shard:
        items[:] = [item for item in items if shard_of(item.nodeid) == config.option.shard]
    if (workers := int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1"))) > 1:
        items[:] = _slow_tests_first(items, workers)


def _slow_tests_first(items: list[pytest.Item], workers: int) -> list[pytest.Item]:
    """Begin each worker's share with slow tests, so that none of them runs alone at the end. xdist gives out equal, consecutive shares."""
    slow_files = [list(group) for _, group in groupby((item for item in items if item.get_closest_marker("slow")), lambda item: item.path)]
    quick = (item for item in items if not item.get_closest_marker("slow"))
    ordered: list[pytest.Item] = []
    for worker in range(workers):
        ordered += chain.from_iterable(slow_files[worker::workers])
        ordered += islice(quick, max(0, (len(items) // workers + 1) * (worker + 1) - len(ordered)))
    return [*ordered, *quick]
