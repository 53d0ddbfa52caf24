"""Renders the rule table as Markdown for docs/rules.md. `python -m tests.tidy.generate` updates the page."""

import textwrap
from collections.abc import Callable, Iterator
from types import CodeType, ModuleType

from agent.decision.command import Command, Resource
from agent.decision.rules import TABLE, Rule

BEGIN = "<!-- rules:begin -->"
END = "<!-- rules:end -->"
LINE_LENGTH = 140


def render() -> str:
    """Return a numbered list of rules for each resource. The text ends with a newline."""
    return "\n\n".join(_section(resource) for resource in Resource) + "\n"


def update_page(page: str) -> str:
    """Return the page with the current lists between its markers. Raise ValueError unless it has exactly one pair of markers."""
    if page.count(BEGIN) != 1 or page.count(END) != 1 or page.index(BEGIN) > page.index(END):
        raise ValueError(f"the page must have one {BEGIN} and then one {END}")
    before = page[: page.index(BEGIN)]
    after = page[page.index(END) :]
    return f"{before}{BEGIN}\n{render()}{after}"


def _section(resource: Resource) -> str:
    items = (f"{n}. `{rule.name}`: {rule.sentence}{_format_commands(rule)}" for n, rule in enumerate(_rules_of(resource), start=1))
    lines = (textwrap.fill(item, LINE_LENGTH, subsequent_indent="    ", break_on_hyphens=False) for item in items)
    return "\n".join([f"## {resource.value}", "", *lines])


def _rules_of(resource: Resource) -> list[Rule]:
    return [rule for rule in TABLE if rule.resource is resource]


def _format_commands(rule: Rule) -> str:
    names = ", ".join(f"`{name}`" for name in sorted(command_names(rule)))
    return f" ({names})" if names else ""


def command_names(rule: Rule) -> set[str]:
    """Return the names of the commands that a rule can issue, found by inspecting its code."""
    return {kind.stored_as for kind in _command_types(rule.commands, set())}


def _command_types(function: Callable[..., object], seen: set[CodeType]) -> Iterator[type[Command]]:
    """Yield the command types that a function refers to, including through nested functions and command builders."""
    code: CodeType = function.__code__
    scope: dict[str, object] = function.__globals__
    cells = [cell.cell_contents for cell in function.__closure__ or ()]
    for value in (*_referenced_values(code, scope, seen), *cells):
        if isinstance(value, type) and issubclass(value, Command) and value is not Command:
            yield value
        elif _is_command_builder(value):
            yield from _command_types(value, seen)


def _is_command_builder(value: object) -> bool:
    """Return whether the value is a function defined in command_builders.py. Only those functions issue commands."""
    return hasattr(value, "__code__") and getattr(value, "__module__", "") == "agent.decision.command_builders"


def _referenced_values(code: CodeType, scope: dict[str, object], seen: set[CodeType]) -> Iterator[object]:
    """Yield the values of the global names that a code object and its nested code objects refer to."""
    if code in seen:
        return
    seen.add(code)
    values = [scope[name] for name in code.co_names if name in scope]
    yield from values
    for module in values:
        if isinstance(module, ModuleType):
            yield from (vars(module)[name] for name in code.co_names if name in vars(module))
    for inner in code.co_consts:
        if isinstance(inner, CodeType):
            yield from _referenced_values(inner, scope, seen)
