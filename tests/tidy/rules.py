"""The code style rules that apply to a single module. Each takes a module and yields a message for each violation.

test_rules.py runs them over the repository, and also runs each over a bad example to prove that it can fail.
"""

import ast
import re
from collections.abc import Callable, Iterator

from tests.tidy import code
from tests.tidy.code import Module

MAX_FUNCTION_LINES = 60
MAX_MODULE_LINES = 800

MAY_READ_CLOCKS = (
    "agent/toolkit/clock.py",
    "agent/toolkit/polling.py",
    "agent/watchdog/",
    "actions/redis/hold/holder.py",
)
CLOCK_READERS = re.compile(
    r"time\.(time|monotonic|perf_counter|process_time|thread_time|clock_gettime)(_ns)?"
    r"|(datetime\.)?datetime\.(now|utcnow|today)|(datetime\.)?date\.today"
    r"|random(\..+)?|secrets(\..+)?|uuid\.uuid[14]|os\.urandom|os\.getrandom"
)
CLOCKS_FOR_CHECKS = {"time.monotonic", "time.time"}
"""A check has no Clock, so that plugins do not depend on the agent. It needs the wall clock for certificate expiry."""
SKIPS = re.compile(
    r"pytest\.(skip|xfail|importorskip|mark\.(skip|skipif|xfail))|unittest\.(skip|skipIf|skipUnless|SkipTest|case\.SkipTest)"
)
SKIP_MODULE = "tests/plugins/left_out.py"
CHOWN_FUNCTIONS = re.compile(r"(os|shutil)\.[fl]?chown")
MAY_CHOWN = ("actions/ownership.py", "tests/servers/ownership.py")
MAY_SLEEP = ("tests/polling.py", "tests/lab/", "tests/stored/save.py", "tests/simulator/")
MAY_COUNT_SLEEPS = {
    "actions/postgres/replication.py:is_done": "a number of samples of the WAL receiver is the evidence",
    "actions/postgres/settings.py:has_replayed_all": "a number of samples of the startup process is the evidence",
    "actions/redis/restic.py:_run_with_lock": "each attempt removes stale locks, however slow the repository is",
    "agent/jobs/restart.py:_require_logins": "each attempt is a wait with a deadline of its own",
    "agent/monitoring/availability/history.py:_tick_regularly": "it is a periodic loop",
    "agent/web/server.py:close": "it counts iterations of the event loop",
    "checks/cloudspace/api.py:get": "the server chooses the delay",
}

Rule = Callable[[Module], Iterator[str]]


def short_functions(module: Module) -> Iterator[str]:
    """A function has at most 60 lines without its docstring."""
    for function in code.functions(module):
        if (lines := code.line_count(function)) > MAX_FUNCTION_LINES:
            yield f"{module.location(function)}: {function.name} has {lines} lines; {MAX_FUNCTION_LINES} at most"


def short_modules(module: Module) -> Iterator[str]:
    """A module of the product has at most 800 lines."""
    if (lines := module.text.count("\n")) > MAX_MODULE_LINES:
        yield f"{module.path}: {lines} lines; {MAX_MODULE_LINES} at most"


def module_docstring(module: Module) -> Iterator[str]:
    """Every module has a docstring, except unit test files, whose name is enough."""
    is_unit_test = module.path.startswith("tests/unit/") and "/test_" in module.path
    if not is_unit_test and not ast.get_docstring(module.tree):
        yield f"{module.path}: no module docstring (purpose, what it must never do, why)"


def public_docstrings(module: Module) -> Iterator[str]:
    """In a contract module, every public class and function has a docstring."""
    for node in module.tree.body:
        is_public = isinstance(node, (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)) and not node.name.startswith("_")
        if is_public and not ast.get_docstring(node):  # type: ignore[arg-type]  # is_public checked the type
            yield f"{module.location(node)}: {node.name} is part of a contract and has no docstring"  # type: ignore[attr-defined]


def no_clocks(module: Module) -> Iterator[str]:
    """Only the modules of MAY_READ_CLOCKS use clocks or randomness. A check may use time.monotonic."""
    if module.path.startswith(MAY_READ_CLOCKS):
        return
    imported = code.import_origins(module)
    for node in module.nodes:
        name = code.resolved_name(node, imported) if isinstance(node, (ast.Attribute, ast.Name)) and isinstance(node.ctx, ast.Load) else ""
        if CLOCK_READERS.fullmatch(name) and not (module.path.startswith("checks/") and name in CLOCKS_FOR_CHECKS):
            yield f"{module.location(node)}: {name}: take a Clock instead (agent/toolkit/clock.py)"
        if (
            isinstance(node, ast.Call)
            and isinstance(node.func, ast.Attribute)
            and node.func.attr == "time"
            and not (node.args or node.keywords)
        ):
            yield f"{module.location(node)}: an event loop's time(): take a Clock instead (agent/toolkit/clock.py)"


def no_swallowed_errors(module: Module) -> Iterator[str]:
    """`except Exception: pass` and contextlib.suppress(Exception) are forbidden, because they hide unexpected errors."""
    broad = {"", "Exception", "BaseException"}
    for node in module.nodes:
        if isinstance(node, ast.ExceptHandler) and all(
            isinstance(line, (ast.Pass, ast.Continue)) or _is_ellipsis(line) for line in node.body
        ):
            caught = node.type.elts if isinstance(node.type, ast.Tuple) else [node.type]
            if any(kind is None or code.dotted(kind) in broad for kind in caught):
                yield f"{module.location(node)}: an error of any kind is swallowed"
        suppressed = node.args if isinstance(node, ast.Call) and code.called_name(node).endswith("suppress") else []
        if any(code.dotted(kind) in broad - {""} for kind in suppressed):
            yield f"{module.location(node)}: an error of any kind is swallowed"


def _is_ellipsis(node: ast.stmt) -> bool:
    return isinstance(node, ast.Expr) and isinstance(node.value, ast.Constant) and node.value.value is ...


def no_fixed_sleeps(module: Module) -> Iterator[str]:
    """Tests poll (tests/polling.py) or move a fake clock; only the lab may wait for real time to pass. The simulator's time is virtual."""
    if module.path.startswith(MAY_SLEEP):
        return
    imported = code.import_origins(module)
    for node in module.nodes:
        name = code.resolved_name(node.func, imported) if isinstance(node, ast.Call) else ""
        if name == "time.sleep" or (name == "asyncio.sleep" and isinstance(node, ast.Call) and _has_nonzero_delay(node)):
            yield f"{module.location(node)}: {name}: use tests.polling (eventually, eventually_async), or an Event that is never set"


def _has_nonzero_delay(call: ast.Call) -> bool:
    return bool(call.args) and isinstance(call.args[0], ast.Constant) and bool(call.args[0].value)


def no_counted_waits(module: Module) -> Iterator[str]:
    """A wait counts time, because slow attempts would multiply a limit on their number."""
    for function in code.functions(module) if "sleep(" in module.text else ():
        for loop in ast.walk(function):
            is_counted = isinstance(loop, ast.For) and "range(" in ast.unparse(loop.iter) and "sleep(" in ast.unparse(loop)
            if is_counted and f"{module.path}:{function.name}" not in MAY_COUNT_SLEEPS:
                yield f"{module.location(loop)}: a wait counts iterations: use Polling (agent/toolkit/polling.py)"


def no_silent_skips(module: Module) -> Iterator[str]:
    """Tests may be skipped only through tests/plugins/left_out.py, so that every skip is reported."""
    if module.path == SKIP_MODULE:
        return
    imported = code.import_origins(module)
    for node in module.nodes:
        if isinstance(node, (ast.Attribute, ast.Name)) and SKIPS.fullmatch(code.resolved_name(node, imported)):
            yield (
                f"{module.location(node)}: {code.resolved_name(node, imported)}: use left_out, "
                f"require_part or does_not_apply of {SKIP_MODULE}"
            )


def no_direct_chown(module: Module) -> Iterator[str]:
    """Only actions/ownership.py may change file owners, because it does not follow symbolic links."""
    if module.path in MAY_CHOWN:
        return
    imported = code.import_origins(module)
    for node in module.nodes:
        if isinstance(node, (ast.Attribute, ast.Name)) and CHOWN_FUNCTIONS.fullmatch(name := code.resolved_name(node, imported)):
            yield f"{module.location(node)}: {name}: use set_owner or set_path_owner of {MAY_CHOWN[0]}"


def no_packed_assignments(module: Module) -> Iterator[str]:
    """Each line makes one assignment. Only a swap may have the form `a, b = b, a`."""
    for node in module.nodes:
        if isinstance(node, ast.Assign) and isinstance(node.targets[0], ast.Tuple) and isinstance(node.value, ast.Tuple):
            targets = sorted(map(ast.unparse, node.targets[0].elts))
            if targets != sorted(map(ast.unparse, node.value.elts)):
                yield f"{module.location(node)}: write one assignment on each line"


EVERYWHERE: tuple[Rule, ...] = (no_packed_assignments, short_functions, module_docstring, no_swallowed_errors, no_direct_chown)
"""The rules for every Python file."""
IN_PRODUCT: tuple[Rule, ...] = (short_modules, no_clocks, no_counted_waits)
"""The rules for the installed packages."""
IN_TESTS: tuple[Rule, ...] = (no_fixed_sleeps, no_silent_skips)
"""The rules for tests/."""
IN_CONTRACTS: tuple[Rule, ...] = (public_docstrings,)
"""The rules for the modules that define interfaces."""
