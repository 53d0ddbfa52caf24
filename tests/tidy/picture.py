"""Renders the rule table as Markdown for docs/rules.md. `python -m tests.tidy.written` updates the page."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from types import CodeType, ModuleType

from agent.decision.command import Command, Resource
from agent.decision.rules import TABLE, Rule
from agent.decision.situation import Situation

BEGIN = "<!-- rules:begin -->"
END = "<!-- rules:end -->"


def draw() -> str:
    """Return a flowchart of one loop iteration, followed by a table for each resource. The text ends with a newline."""
    parts = [_flow(), *(_section(concern) for concern in Resource)]
    return "\n\n".join(parts) + "\n"


def redraw(page: str) -> str:
    """Return the page with the current tables between its markers. Raise ValueError unless it has exactly one pair of markers."""
    if page.count(BEGIN) != 1 or page.count(END) != 1 or page.index(BEGIN) > page.index(END):
        raise ValueError(f"the page must have one {BEGIN} and then one {END}")
    before = page[: page.index(BEGIN)]
    after = page[page.index(END) :]
    return f"{before}{BEGIN}\n{draw()}{after}"


def _flow() -> str:
    concerns = "\n".join(f'    name --> {c.value}["{c.value}: first match of {len(_rows(c))} rules"] --> commands' for c in Resource)
    return f"""```mermaid
flowchart LR
    view["view, memory, now"] --> name["one of {len(Situation)} states"]
{concerns}
    commands["at most one command for each resource"] --> wake["the next wake-up time"]
```"""


def _section(concern: Resource) -> str:
    rows = [f"| {n} | `{r.name}` | {r.sentence} | {_names(r)} |" for n, r in enumerate(_rows(concern), start=1)]
    return "\n".join([f"**{concern.value}**", "", "| | rule | condition and action | commands |", "| --- | --- | --- | --- |", *rows])


def _rows(concern: Resource) -> list[Rule]:
    return [rule for rule in TABLE if rule.resource is concern]


def _names(rule: Rule) -> str:
    return ", ".join(f"`{name}`" for name in sorted(orders(rule)))


def orders(rule: Rule) -> set[str]:
    """Return the names of the commands that a rule can issue, found by inspecting its code."""
    return {kind.stored_as for kind in _kinds(rule.commands, set())}


def _kinds(function: Callable[..., object], seen: set[CodeType]) -> Iterator[type[Command]]:
    """Yield the command types that a function refers to, including through nested functions and command builders."""
    code: CodeType = function.__code__
    scope: dict[str, object] = function.__globals__
    cells = [cell.cell_contents for cell in function.__closure__ or ()]
    for value in (*_named(code, scope, seen), *cells):
        if isinstance(value, type) and issubclass(value, Command) and value is not Command:
            yield value
        elif _is_ours(value):
            yield from _kinds(value, seen)


def _is_ours(value: object) -> bool:
    """Return whether the value is a function of command_builders.py. Other functions only test which commands are in flight."""
    return hasattr(value, "__code__") and getattr(value, "__module__", "") == "agent.decision.command_builders"


def _named(code: CodeType, scope: dict[str, object], seen: set[CodeType]) -> Iterator[object]:
    """Yield the values of the global names that a code object and its nested code objects refer to."""
    if code in seen:
        return
    seen.add(code)
    known = [scope[name] for name in code.co_names if name in scope]
    yield from known
    for module in known:
        if isinstance(module, ModuleType):
            yield from (vars(module)[name] for name in code.co_names if name in vars(module))
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from _named(inner, scope, seen)
