"""The shards of `make test-all`. Each is meant to take at most 30 minutes on two cores. `python -m tests.shards --list` names them.

A test belongs to the first shard with a glob that matches its ID below tests/. The last shard takes the rest, so no test can be forgotten.
The shards alternate between the oldest and the newest servers that docs/install.md names. Standard library only.
"""

import sys
from fnmatch import fnmatchcase
from typing import NamedTuple

from tests import steps
from tests.install.versions import ENDS, End


class Shard(NamedTuple):
    """Only a shard whose tests start no group of agents has more than one worker."""

    globs: tuple[str, ...]
    workers: int = 1
    timeout_s: float | None = None
    """The limit for one test, instead of that in pyproject.toml."""


def _below(directory: str, patterns: str, workers: int = 1) -> Shard:
    return Shard(tuple(f"{directory}{pattern}*" for pattern in patterns.split()), workers)


def _scenarios(patterns: str) -> Shard:
    return _below("lab/test_failures.py::test_scenario?", patterns)


SHARDS = {
    "unit": _below("", "unit/ scenarios/ snapshots/ forecasts/ tidy/", workers=2),
    "mutants": Shard(("simulation/test_mutants*",), workers=2, timeout_s=1800),
    "simulation": Shard(("simulation/*",), workers=2, timeout_s=1800),
    "contract": _below("", "contract/"),
    "postgres-1": _below("integration/postgres/test_", "[a-l]"),
    "postgres-2": _below("integration/", "postgres/"),
    "redis": _below("integration/", "redis/"),
    "restores": _below("integration/backups/test_", "restore staging"),
    "backups": _below("integration/", "backups/"),
    "jobs": _below("integration/", "jobs/"),
    "failover": _below("integration/", "failover/ coordination/ sites/"),
    "routing": _below("integration/", "routing/ preconditions/"),
    "sources-jobs": _below("integration/monitoring/test_sources.py::*", "backup_ rollout_"),
    "sources": _below("integration/monitoring/test_", "sources"),
    "monitoring": _below("integration/", "monitoring/ checks/"),
    "integration": _below("", "integration/"),
    "scenarios-etcd": _scenarios("*-etcd"),
    "scenarios-large": _scenarios("busy/large"),
    "scenarios-busy": _scenarios("busy/"),
    "scenarios-three-sites": _scenarios("three_sites"),
    "scenarios-two-sites": _scenarios("two_sites"),
    "scenarios-upgrades": _scenarios("upgrade first_day"),
    "scenarios-a-b": _scenarios("[a-b]"),
    "scenarios-c": _scenarios("c"),
    "scenarios-d-h": _scenarios("[d-h]"),
    "scenarios-i-p": _scenarios("[i-p]"),
    "scenarios-q-r": _scenarios("[q-r]"),
    "scenarios-s-z": _scenarios("?"),
    "first-run": _below("lab/installation/test_", "first_run"),
    "package": _below("lab/installation/test_", "debian_hosts"),
    "maintenance": _below("lab/installation/test_", "maintenance"),
    "migration": _below("lab/installation/test_", "migration group_procedures"),
    "upgrades": _below("lab/installation/test_", "upgrades debian_upgrade"),
    "ansible": _below("lab/installation/test_", "ansible"),
    "compose-group": _below("lab/installation/test_", "compose_group"),
    "swarm": _below("lab/installation/test_", "swarm"),
    "containers": _below("lab/installation/test_", "compose containers"),
    "installation": _below("lab/", "installation/"),
    "kubernetes-downtime": _below("lab/kubernetes/test_", "downtime"),
    "kubernetes": _below("lab/", "kubernetes/"),
    "libraries": _below("lab/", "libraries/"),
    "rest": Shard(("*",)),
}

ON_REQUEST = ("first-run", "libraries", "kubernetes-downtime", "scenarios-large")
"""These run only if they are named: the first after a change to the installation, and the others with `make bench`."""

WITH_PGBACKREST = ("restores", "backups", "jobs", "failover", "routing", "monitoring", "integration", "scenarios-upgrades")
"""Debian 12's pgBackRest does not know the newest Postgres."""


def versions_of(shard: str) -> End:
    return "oldest" if shard in WITH_PGBACKREST else ENDS[(list(SHARDS).index(shard) + 1) % 2]


def shard_of(test_id: str) -> str:
    relative_id = test_id.removeprefix("tests/")
    return next(name for name, shard in SHARDS.items() if any(fnmatchcase(relative_id, glob) for glob in shard.globs))


if __name__ == "__main__":
    options = ("-v", "--hypothesis-profile=thorough", "--durations=10")
    sys.exit(steps.main([steps.Step(name, (*steps.PYTEST, f"--shard={name}", *options)) for name in SHARDS], on_request=ON_REQUEST))
