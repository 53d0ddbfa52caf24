"""Every module follows the style rules in rules.py, and every rule fails on an example that violates it."""

import pytest

from tests.tidy import code, rules
from tests.tidy.code import Module
from tests.tidy.rules import Rule

CONTRACTS = (
    "agent/toolkit/instant.py",
    "agent/toolkit/clock.py",
    "agent/toolkit/errors.py",
    "agent/coordination/coordinator.py",
    "agent/decision/lease.py",
    "agent/decision/view.py",
    "agent/decision/command.py",
    "agent/decision/situation.py",
    "agent/decision/engine_contract.py",
    "checks/base.py",
    "actions/base.py",
)

INVALID_EXAMPLES: tuple[tuple[Rule, str, str], ...] = (
    (rules.short_functions, "agent/x.py", "def f():\n" + "    a = 1\n" * 60),
    (rules.short_modules, "agent/x.py", "a = 1\n" * 801),
    (rules.module_docstring, "agent/x.py", "import os\n"),
    (rules.public_docstrings, "agent/x.py", "def promised() -> None: ...\n"),
    (rules.public_docstrings, "agent/x.py", "class Promised:\n    a: int\n"),
    (rules.no_clocks, "agent/x.py", "import time\nnow = time.monotonic()\n"),
    (rules.no_clocks, "agent/x.py", "import time as t\nread = t.time_ns\n"),
    (rules.no_clocks, "agent/x.py", "from time import perf_counter\nnow = perf_counter()\n"),
    (rules.no_clocks, "agent/x.py", "import datetime\nnow = datetime.datetime.now(datetime.UTC)\n"),
    (rules.no_clocks, "agent/x.py", "from datetime import datetime\nnow = datetime.now()\n"),
    (rules.no_clocks, "agent/x.py", "import random\nn = random.random()\n"),
    (rules.no_clocks, "agent/x.py", "from secrets import token_hex\nn = token_hex()\n"),
    (rules.no_clocks, "agent/x.py", "import asyncio\nnow = asyncio.get_running_loop().time()\n"),
    (rules.no_clocks, "actions/x.py", "import time\nnow = time.monotonic()\n"),
    (rules.no_clocks, "checks/x.py", "import time\nnow = time.time()\n"),
    (rules.no_swallowed_errors, "agent/x.py", "try:\n    f()\nexcept Exception:\n    pass\n"),
    (rules.no_swallowed_errors, "agent/x.py", "try:\n    f()\nexcept:\n    ...\n"),
    (rules.no_swallowed_errors, "agent/x.py", "import contextlib\nwith contextlib.suppress(Exception):\n    f()\n"),
    (rules.no_counted_waits, "agent/x.py", "async def f():\n    for _ in range(9):\n        await asyncio.sleep(1)\n"),
    (rules.no_packed_assignments, "agent/x.py", "a, b = 1, 2\n"),
    (rules.no_direct_chown, "agent/x.py", "import os\nos.chown('x', 1, 1)\n"),
    (rules.no_direct_chown, "tests/x.py", "from shutil import chown\nchown('x', 'y')\n"),
    (rules.no_fixed_sleeps, "tests/unit/x.py", "import time\ntime.sleep(1)\n"),
    (rules.no_fixed_sleeps, "tests/unit/x.py", "from time import sleep\nsleep(1)\n"),
    (rules.no_fixed_sleeps, "tests/unit/x.py", "import asyncio\nasync def f():\n    await asyncio.sleep(0.1)\n"),
    (rules.no_silent_skips, "tests/unit/x.py", "import pytest\npytest.skip('no')\n"),
    (rules.no_silent_skips, "tests/unit/x.py", "import pytest\n@pytest.mark.skipif(True, reason='no')\ndef test(): ...\n"),
    (rules.no_silent_skips, "tests/unit/x.py", "from pytest import importorskip\nimportorskip('x')\n"),
)

VALID_EXAMPLES: tuple[tuple[Rule, str, str], ...] = (
    (rules.short_functions, "agent/x.py", 'def f():\n    """' + "words\n" * 70 + '    """\n' + "    a = 1\n" * 55),
    (rules.public_docstrings, "agent/x.py", "def _own() -> None: ...\n"),
    (rules.module_docstring, "tests/unit/agent/test_x.py", "def test_a_promise_is_kept(): ...\n"),
    (rules.no_clocks, "agent/toolkit/clock.py", "import time\nnow = time.monotonic()\n"),
    (rules.no_clocks, "checks/x.py", "import time\nbegan_s = time.monotonic()\n"),
    (rules.no_clocks, "agent/x.py", "import time\ntext = time.strftime('%H', time.gmtime(5))\n"),
    (rules.no_packed_assignments, "agent/x.py", "a, b = b, a\n"),
    (rules.no_swallowed_errors, "agent/x.py", "try:\n    f()\nexcept OSError:\n    pass\n"),
    (rules.no_fixed_sleeps, "tests/unit/x.py", "import asyncio\nasync def f():\n    await asyncio.sleep(0)\n"),
    (rules.no_fixed_sleeps, "tests/lab/x.py", "import time\ntime.sleep(1)\n"),
)


def violations(rule: Rule, modules: tuple[Module, ...]) -> list[str]:
    return [violation for module in modules for violation in rule(module)]


def name_of(rule: Rule) -> str:
    return rule.__name__


@pytest.mark.parametrize("rule", rules.EVERYWHERE, ids=name_of)
def test_every_module_follows_the_rule(rule: Rule) -> None:
    code.assert_no_problems(violations(rule, code.modules(*code.PRODUCT, "tests")))


@pytest.mark.parametrize("rule", rules.IN_PRODUCT, ids=name_of)
def test_product_modules_follow_the_rule(rule: Rule) -> None:
    code.assert_no_problems(violations(rule, code.modules(*code.PRODUCT)))


@pytest.mark.parametrize("rule", rules.IN_TESTS, ids=name_of)
def test_test_modules_follow_the_rule(rule: Rule) -> None:
    code.assert_no_problems(violations(rule, code.modules("tests")))


@pytest.mark.parametrize("rule", rules.IN_CONTRACTS, ids=name_of)
def test_contract_modules_follow_the_rule(rule: Rule) -> None:
    code.assert_no_problems(violations(rule, tuple(code.module(path) for path in CONTRACTS)))


@pytest.mark.parametrize(
    ("rule", "path", "text"), INVALID_EXAMPLES, ids=[f"{rule.__name__}-{number}" for number, (rule, _, _) in enumerate(INVALID_EXAMPLES)]
)
def test_rule_reports_a_violation(rule: Rule, path: str, text: str) -> None:
    assert list(rule(Module(path, text)))


@pytest.mark.parametrize(
    ("rule", "path", "text"), VALID_EXAMPLES, ids=[f"{rule.__name__}-{number}" for number, (rule, _, _) in enumerate(VALID_EXAMPLES)]
)
def test_rule_accepts_valid_code(rule: Rule, path: str, text: str) -> None:
    assert list(rule(Module(path, text))) == []


def test_every_rule_has_an_example_that_breaks_it() -> None:
    all_rules = {*rules.EVERYWHERE, *rules.IN_PRODUCT, *rules.IN_TESTS, *rules.IN_CONTRACTS}
    assert all_rules == {rule for rule, _, _ in INVALID_EXAMPLES}
