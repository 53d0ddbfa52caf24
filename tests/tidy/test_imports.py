"""The import rules: data flows one way (observe, share, decide, act, report), and the core does no I/O.

ALLOWED_IMPORTS lists which directories may import which. LAYERS further restricts three kinds of code: the pure modules, the watchdog and
the simulator. Few modules import the outermost packages (EDGES), and no module imports a package that pyproject.toml does not declare.
"""

import graphlib
import re
import sys
import tomllib
from collections.abc import Callable, Iterator, Mapping
from dataclasses import dataclass

import pytest

from tests.tidy import code
from tests.tidy.code import Module

PURE = frozenset(
    {
        *("__future__", "abc", "base64", "bisect", "collections", "contextlib", "copy", "dataclasses", "enum", "fractions", "functools"),
        *(
            "hashlib",
            "heapq",
            "ipaddress",
            "itertools",
            "json",
            "math",
            "msgspec",
            "operator",
            "re",
            "statistics",
            "string",
            "textwrap",
            "types",
            "typing",
        ),
    }
)
"""The libraries that use no files, network, clock, randomness or threads."""
STDLIB = frozenset(sys.stdlib_module_names)


@dataclass(frozen=True)
class Layer:
    """A package or module by its dotted name, with the libraries and the project's modules that it may import."""

    package: str
    libraries: frozenset[str]
    project_modules: tuple[str, ...] = ()

    def allows(self, name: str) -> bool:
        return name.split(".", maxsplit=1)[0] in self.libraries or any(
            is_within(name, entry) for entry in (self.package, *self.project_modules)
        )


def is_within(name: str, package: str) -> bool:
    """Return whether a dotted name is this package or a module inside it."""
    return name == package or name.startswith(f"{package}.")


CORE = (
    *("agent.toolkit.instant", "agent.decision.transaction", "agent.decision.lease", "agent.decision.lease_record"),
    *("agent.decision.failsafe", "agent.decision.promise"),
)

ENGINE_RULES = ("agent.decision", "agent.toolkit.instant", *(f"agent.engines.{name}.rules" for name in ("postgres", "redis", "service")))

SIMULATED = (
    *("actions.base", "actions.port", "agent.coordination", "agent.decision", "agent.routing", "agent.group", "agent.toolkit"),
    *("agent.engines.postgres.rules", "agent.engines.redis.rules", "agent.engines.service.rules", "agent.engines.rules"),
    "agent.watchdog.deadline",
)
"""The simulator runs the agent's real control loop and runners, so it may import their modules.

It must not import the parts that it replaces (app, web, cli, reporting, configuration, the watchdog's process, and clients of real
systems), because it would then test something else.
"""

LAYERS = (
    Layer("agent.toolkit.values", PURE),
    Layer("agent.toolkit.instant", PURE, ("agent.toolkit.values",)),
    Layer("agent.toolkit.errors", PURE, ("agent.toolkit.security.masking",)),
    Layer("agent.decision.transaction", PURE),
    Layer("agent.coordination.coordinator", PURE, ("agent.decision.transaction",)),
    Layer("agent.decision.lease_record", PURE),
    Layer("agent.decision.lease", PURE, ("agent.toolkit.instant", "agent.decision.transaction", "agent.decision.lease_record")),
    Layer("agent.decision.promise", PURE, ("agent.toolkit.instant", "agent.decision.lease_record")),
    Layer("agent.decision.failsafe", PURE, CORE),
    Layer("agent.monitoring.rise_fall", PURE, ("checks.base", "agent.toolkit.instant")),
    Layer("agent.decision", PURE, (*CORE, "agent.toolkit.text", "agent.toolkit.values")),
    Layer("agent.toolkit.latencies", PURE),
    Layer("agent.policies", PURE, ("agent.toolkit.instant", "agent.toolkit.latencies", "agent.toolkit.text")),
    Layer("agent.engines.rules", PURE, ENGINE_RULES),
    *(Layer(f"agent.engines.{name}.rules", PURE, ENGINE_RULES) for name in ("postgres", "redis", "service", "sentinel")),
    Layer("actions.postgres.archive_history", PURE),
    Layer("actions.redis.snapshots", PURE | {"datetime", "json"}, ()),
    Layer("agent.jobs.record", PURE, ("agent.reporting.job_status",)),
    Layer("agent.jobs.rules", PURE, ("agent.jobs.record", "agent.reporting.job_status", "agent.toolkit.text")),
    Layer("agent.jobs.schedules", PURE, ("agent.configuration", "agent.toolkit.cron")),
    Layer("agent.toolkit.time_text", PURE | {"datetime"}, ("agent.toolkit.text",)),
    Layer("actions.postgres.restore_target", PURE, ("agent.toolkit",)),
    Layer(
        "actions.postgres.restore_choice",
        PURE,
        ("actions.base", "actions.postgres.archive_history", "actions.postgres.restore_target", "agent.toolkit"),
    ),
    Layer("actions.redis.catalog", PURE, ("actions.redis.snapshots",)),
    Layer("actions.redis.restore_choice", PURE, ("actions.base", "actions.redis.catalog", "actions.redis.snapshots", "agent.toolkit")),
    Layer("actions.workload.ledger", PURE),
    Layer("agent.jobs.drills.verdict", PURE, ("agent.toolkit.text",)),
    Layer(
        "agent.jobs.drills.guards",
        PURE,
        (
            "agent.coordination.history",
            "agent.reporting.client_access",
            "agent.reporting.status",
            "agent.toolkit.text",
            "agent.toolkit.units",
        ),
    ),
    Layer(
        "agent.reporting.client_access",
        PURE,
        ("agent.decision", "agent.reporting.group_status", "agent.reporting.status", "agent.reporting.verdict"),
    ),
    Layer("agent.watchdog", STDLIB),
    Layer("tests.simulator", STDLIB | {"structlog"}, SIMULATED),
    Layer("tests.simulator.command", STDLIB | {"typer"}, ("agent", "tests.simulator")),
    Layer("tests.simulator.view", STDLIB | {"rich"}, ("agent", "tests.simulator")),
)
EDGES = {
    "agent.web": ("agent.daemon",),
    "agent.daemon": ("agent.cli", "agent.__main__"),
    "agent.cli": ("agent.__main__",),
}
"""Which packages may import each outermost package. The daemon imports the web server, and the command line imports the daemon."""

ALLOWED_IMPORTS: Mapping[str, str] = {
    "watchdog": "",
    "toolkit": "",
    "checks": "toolkit",
    "actions": "toolkit watchdog",
    "decision": "toolkit",
    "policies": "toolkit",
    "configuration": "toolkit checks actions decision policies",
    "coordination": "toolkit checks decision policies",
    "routing": "toolkit actions decision configuration",
    "monitoring": "toolkit checks actions decision policies configuration coordination reporting",
    "reporting": "toolkit checks actions decision policies coordination",
    "engines": "watchdog toolkit checks actions decision configuration coordination routing reporting",
    "web": (
        "toolkit checks decision policies configuration coordination routing monitoring reporting traffic group operations remediation jobs"
    ),
    "demo": "watchdog toolkit actions reporting",
    "traffic": "toolkit actions decision policies configuration coordination monitoring reporting",
    "group": "toolkit watchdog actions decision configuration coordination routing engines",
    "operations": "toolkit decision configuration coordination reporting engines group",
    "node": "toolkit decision configuration coordination reporting engines group",
    "notifications": "toolkit checks actions decision policies configuration coordination monitoring reporting",
    "remediation": "toolkit checks actions decision policies configuration coordination monitoring reporting engines group operations",
    "jobs": (
        "watchdog toolkit checks actions decision policies configuration coordination reporting engines traffic group operations node"
    ),
    "preconditions": ("toolkit checks actions decision configuration coordination routing monitoring reporting engines group node"),
    "setup": "watchdog toolkit actions decision configuration coordination engines jobs node",
}
"""What each directory may import besides itself. The command line and the daemon connect them all."""


def directory_of(name: str) -> str:
    """Return a module's top-level directory: `decision` for agent.decision.rules, and `checks` for checks.base."""
    first, *rest = name.split(".")
    return first if first != "agent" else rest[0] if rest else ""


def upward_imports(module: Module) -> Iterator[tuple[str, str]]:
    """Yield the location and name of each import that ALLOWED_IMPORTS does not permit."""
    allowed = ALLOWED_IMPORTS.get(directory_of(module.name))
    for node, name in code.imports(module) if allowed is not None else ():
        top = name.split(".", maxsplit=1)[0]
        directory = directory_of(name)
        if top in code.PRODUCT and name != "agent" and directory not in (directory_of(module.name), *(allowed or "").split()):
            yield module.location(node), name


def direction_violations(module: Module) -> Iterator[str]:
    """Yield a message for each upward import."""
    for location, name in upward_imports(module):
        yield f"{location}: {directory_of(module.name)} may not import {name}"


def layer_violations(module: Module) -> Iterator[str]:
    """Yield a message for each import that LAYERS forbids."""
    layers = [layer for layer in LAYERS if is_within(module.name, layer.package)]
    if not layers:
        return
    layer = max(layers, key=lambda entry: len(entry.package))
    for node, name in code.imports(module):
        if not layer.allows(name):
            yield f"{module.location(node)}: {layer.package} may not import {name}"


def edge_violations(module: Module) -> Iterator[str]:
    """Yield a message for each import of a module in EDGES by a package that is not allowed to use it."""
    for node, name in code.imports(module):
        for edge, allowed in EDGES.items():
            if is_within(name, edge) and not any(is_within(module.name, package) for package in (edge, *allowed)):
                yield f"{module.location(node)}: {name} is only for {' and '.join(allowed)}"


def undeclared_imports(module: Module) -> Iterator[str]:
    """Yield a message for each import of an undeclared library. A transitive dependency may disappear with an upgrade."""
    for node, name in code.imports(module):
        top = name.split(".", maxsplit=1)[0]
        if top not in STDLIB and top not in code.PRODUCT and IMPORT_NAMES.get(top, top) not in declared_packages():
            yield f"{module.location(node)}: {top} is not in pyproject.toml's dependencies"


IMPORT_NAMES = {
    "consul": "py_consul",
    "yaml": "pyyaml",
    "yarl": "aiohttp",
    "pydantic_core": "pydantic",
    "dns": "dnspython",
    "botocore": "boto3",
}
"""The packages of import names that differ from the package name. yarl and others are part of their parents' documented API."""


def declared_packages() -> frozenset[str]:
    """Return the dependencies in pyproject.toml, including the extras other than `test`, as import names."""
    project = tomllib.loads(code.text_of("pyproject.toml"))["project"]
    extras = (entry for name, packages in project["optional-dependencies"].items() if name != "test" for entry in packages)
    requirements = [*project["dependencies"], *extras]
    names = {re.split(r"[\[<>=~! ;]", entry)[0].lower() for entry in requirements}
    return frozenset(names | {name.replace("-", "_") for name in names})


INVALID_EXAMPLES = (
    (layer_violations, "agent/decision/x.py", "import asyncio\n"),
    (layer_violations, "agent/decision/x.py", "from agent.configuration import model\n"),
    (layer_violations, "agent/decision/x.py", "from agent.coordination import local\n"),
    (layer_violations, "agent/engines/redis/rules.py", "import time\n"),
    (layer_violations, "agent/decision/x.py", "def late():\n    import logging\n"),
    (layer_violations, "agent/decision/lease.py", "from agent.decision.view import View\n"),
    (layer_violations, "agent/watchdog/x.py", "from agent.toolkit.instant import Instant\n"),
    (layer_violations, "agent/watchdog/x.py", "from ..instant import Instant\n"),
    (layer_violations, "agent/watchdog/x.py", "import structlog\n"),
    (layer_violations, "tests/simulator/x.py", "from agent.daemon.app import run_agent\n"),
    (layer_violations, "tests/simulator/x.py", "import aiohttp\n"),
    (direction_violations, "checks/x.py", "from agent.decision.lease import Position\n"),
    (direction_violations, "actions/x.py", "from checks.base import Status\n"),
    (direction_violations, "agent/coordination/x.py", "from agent.configuration import model\n"),
    (edge_violations, "agent/group/loop.py", "from agent.web import health\n"),
    (edge_violations, "agent/reporting/x.py", "import agent.daemon.app\n"),
    (edge_violations, "agent/daemon/app.py", "from agent.cli import status\n"),
    (undeclared_imports, "agent/x.py", "import urllib3\n"),
)
VALID_EXAMPLES = (
    (layer_violations, "agent/decision/x.py", "from agent.decision import lease\nfrom agent.decision.view import View\n"),
    (layer_violations, "agent/watchdog/x.py", "import os\nfrom agent.watchdog.deadline import Deadline\n"),
    (direction_violations, "checks/x.py", "import aiohttp\nfrom checks.base import Check\n"),
    (edge_violations, "agent/daemon/subsystems.py", "from agent.web import health\n"),
    (undeclared_imports, "agent/x.py", "import yaml\nimport prometheus_client\n"),
)
RULES = (layer_violations, direction_violations, edge_violations, undeclared_imports)


@pytest.mark.parametrize("rule", RULES, ids=lambda rule: rule.__name__)
def test_product_follows_the_import_rule(rule: Callable[[Module], Iterator[str]]) -> None:
    code.assert_no_problems(violation for module in code.modules(*code.PRODUCT) for violation in rule(module))


def test_simulator_imports_no_part_that_it_replaces():
    code.assert_no_problems(violation for module in code.modules("tests/simulator") for violation in layer_violations(module))


@pytest.mark.parametrize(("rule", "path", "text"), INVALID_EXAMPLES)
def test_import_rule_reports_a_violation(rule: Callable[[Module], Iterator[str]], path: str, text: str) -> None:
    assert list(rule(Module(path, text)))


@pytest.mark.parametrize(("rule", "path", "text"), VALID_EXAMPLES)
def test_import_rule_accepts_a_valid_import(rule: Callable[[Module], Iterator[str]], path: str, text: str) -> None:
    assert list(rule(Module(path, text))) == []


def test_every_layer_exists() -> None:
    layer_paths = {layer.package.replace(".", "/") for layer in LAYERS}
    assert [
        package for package in sorted(layer_paths) if not any(path.startswith((f"{package}/", f"{package}.py")) for path in code.files())
    ] == []


def test_directories_form_layers_below_the_daemon() -> None:
    graph = {directory: allowed.split() for directory, allowed in ALLOWED_IMPORTS.items()}
    assert set(graphlib.TopologicalSorter(graph).static_order()) == set(graph)
    assert {directory_of(module.name) for module in code.modules(*code.PRODUCT)} - set(graph) == {"", "__main__", "cli", "daemon", "public"}


def test_product_has_no_import_cycle():
    """Late imports, those by name and those for types count too."""
    graph = {}
    for module in code.modules(*code.PRODUCT):
        by_name = re.findall(r'import_(?:module|in_thread)\("([\w.]+)"', module.text)
        graph[module.name] = {*by_name, *(name for _, name in code.imports(module))} - {module.name}
    assert set(graph) <= set(graphlib.TopologicalSorter(graph).static_order())
