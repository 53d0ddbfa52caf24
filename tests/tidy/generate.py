"""Generates text from the code: the reference tables of the manual, the examples in config/quorate.yaml, and config/schema.json.
It also generates the benchmark's tables and chart from its published results.

python -m tests.tidy.generate
"""

from __future__ import annotations

import json
import re
import sys
import textwrap
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

from actions.endpoint import AnyEndpoint
from actions.loading import Package
from actions.loading import known_kinds as known_followers
from actions.loading import load_kind as load_follower
from agent.cli.command_table import COMMANDS
from agent.cli.main import full_command_group
from agent.configuration.model import FollowsLeaderEntry
from agent.configuration.schema import field_docstrings, schema
from agent.decision.severity import Severity
from agent.preconditions.catalogue import all_preconditions
from agent.preconditions.definition import Precondition
from agent.reporting.metric_table import TABLE as METRICS
from checks.base import AnyCheck, Level
from checks.loading import known_kinds, load_kind
from checks.measuring import describe
from tests.bench import report, results
from tests.tidy.rule_table import update_page

ROOT = Path(__file__).resolve().parents[2]
ROUTING_INDENT = " " * 6
HELP_COLUMNS = 110


def check_types() -> tuple[type[AnyCheck], ...]:
    """Return the built-in check types."""
    types = (load_kind(kind) for kind in known_kinds())
    return tuple(kind for kind in types if kind.__module__.startswith("checks."))


def routing_types(package: Package) -> tuple[type[AnyEndpoint], ...]:
    return tuple(load_follower(package, kind) for kind in known_followers(package))


def check_examples() -> str:
    """Return an example configuration for each check type that has one."""
    return "".join(textwrap.indent(kind.example, "  ") for kind in check_types())


def routing_examples() -> str:
    """Return a commented-out entry of `follows_leader` for each routing type."""
    text = "".join(kind.example for package in (Package.DNS, Package.PROXIES) for kind in routing_types(package))
    return textwrap.indent(re.sub(r"^( *)(?=[^ #\n])", r"\1#", text, flags=re.MULTILINE), ROUTING_INDENT)


def check_table() -> str:
    """Return a table of the check types with their levels."""
    rows = (f"| [`{kind.kind}`](check-types.md#{kind.kind}) | {kind.asks} | {_levels(kind)} |\n" for kind in check_types())
    return "| `type` | what it checks | levels (**default**) |\n| --- | --- | --- |\n" + "".join(rows)


def _levels(kind: type[AnyCheck]) -> str:
    return ", ".join(f"**{level}**" if level is kind.default_level else level for level in Level if level in kind.levels)


def measurement_table(kind: type[AnyCheck]) -> str:
    rows = (f"| `{describe(kind.kind, entry).metric}` | {', '.join(entry.labels)} | {entry.help} |\n" for entry in kind.measurements)
    return "| metric | labels | description |\n| --- | --- | --- |\n" + "".join(rows)


def routing_table() -> str:
    """Return a table of the types of client routing."""
    descriptions = field_docstrings(FollowsLeaderEntry)
    rows = [(key, f"{descriptions[key][0].lower()}{descriptions[key][1:-1]}") for key in ("vip", "hook")]
    rows += [(f"dns: {{provider: {kind.kind}}}", kind.description) for kind in routing_types(Package.DNS)]
    rows += [(kind.kind, kind.description) for kind in routing_types(Package.PROXIES)]
    return "| `follows_leader` | what points to the primary |\n| --- | --- |\n" + "".join(
        f"| `{key}` | {description} |\n" for key, description in rows
    )


def example_files(example: str, *names: str) -> str:
    texts = {name: (ROOT / "config/examples" / example / name).read_text(encoding="utf-8") for name in names}
    return "\n".join(f"`{name}`:\n\n```{'yaml' if name.endswith('.yaml') else 'shell'}\n{text}```\n" for name, text in texts.items())


def metric_table() -> str:
    rows = (f"| `{metric.name}` | {', '.join(metric.labels)} | {metric.help_text} |\n" for metric in METRICS)
    return "| metric | labels | description |\n| --- | --- | --- |\n" + "".join(rows)


def precondition_table(severity: Severity) -> str:
    """Return a table of the preconditions that have this severity by default."""
    entries = sorted((entry for entry in all_preconditions() if entry.severity is severity), key=lambda entry: entry.name)
    columns = ("name", "what must be true", "otherwise", "remedy", *(["shown by"] if severity is Severity.INFO else []))
    rows = (columns, ("---",) * len(columns), *(_precondition_row(entry)[: len(columns)] for entry in entries))
    return "".join(f"| {' | '.join(row)} |\n" for row in rows)


def _precondition_row(entry: Precondition) -> tuple[str, ...]:
    name = f"`{entry.name}`" + (f" (topic `{entry.topic}`)" if entry.topic else "")
    check = "`config check --node`" if entry.only_in_check else "`config check`"
    commands = {"`doctor`": entry.in_doctor or Severity.WARNING} if not entry.only_in_check else {}
    commands |= {check: entry.in_check} if entry.in_check else {}
    shown_by = ", ".join(f"{command} (critical)" if level is Severity.CRITICAL else command for command, level in commands.items())
    return name, entry.description, entry.consequence or "depends on the cause", entry.remedy or "The message gives it", shown_by


def command_reference() -> str:
    """Return an index of the commands, followed by the help of each."""
    commands = list(_commands(full_command_group(), None, "quorate"))
    index = "".join(f"| [{name}](#{name.replace(' ', '-')}) | {summary} |\n" for name, summary, _ in commands)
    sections = "".join(f"\n## {name}\n\n```text\n{text}\n```\n" for name, _, text in commands)
    return f"| command | purpose |\n| --- | --- |\n{index}{sections}"


def _commands(command: Any, parent: Any, name: str) -> Iterator[tuple[str, str, str]]:
    """Yield the full name, summary and help text of each visible command."""
    context = command.context_class(command, parent, name, terminal_width=HELP_COLUMNS, max_content_width=HELP_COLUMNS)
    if not hasattr(command, "commands"):
        yield context.command_path, command.get_short_help_str(limit=200), command.get_help(context)
        return
    order = {entry.name: index for index, entry in enumerate(COMMANDS)} if parent is None else {}
    for subcommand_name, subcommand in sorted(command.commands.items(), key=lambda entry: order.get(entry[0], 0)):
        if not subcommand.hidden:
            yield from _commands(subcommand, context, subcommand_name)


def replace_section(text: str, name: str, part: str) -> str:
    """Return the text with `part` between the markers of the named section."""
    markers = re.compile(rf"(^ *(?:#|<!--) written:begin {name}(?: -->)?\n).*?(^ *(?:#|<!--) written:end)", re.DOTALL | re.MULTILINE)
    assert len(markers.findall(text)) == 1, f"expected the marks written:begin {name} and written:end once"
    return markers.sub(lambda match: f"{match[1]}{part}{match[2]}", text)


def files() -> Mapping[str, str]:
    """Return the expected contents of each file that has generated text."""
    parts = {
        "config/quorate.yaml": {"checks": check_examples(), "followers": routing_examples()},
        "docs/checks.md": {"checks": check_table()},
        "docs/check-types.md": {kind.kind: measurement_table(kind) for kind in check_types() if kind.measurements},
        "docs/routing.md": {"followers": routing_table()},
        "docs/rollouts.md": {"example": example_files("rollout", "compose.yaml", "routes.yaml", "quorate.yaml", "deploy.sh")},
        "docs/metrics.md": {"metrics": metric_table()},
        "docs/preconditions.md": {severity.value: precondition_table(severity) for severity in Severity},
        "docs/commands.md": {"commands": command_reference()},
    }
    images: dict[str, str] = {}
    if (published := results.published()) is not None:
        parts["docs/measurements.md"] = {"comparison": report.comparison(published)}
        images = report.images(published)
    if (published := results.published(results.PUBLISHED_BUSY)) is not None:
        parts["README.md"] = {"failover-times": report.headline(published)}
    texts = {path: (ROOT / path).read_text(encoding="utf-8") for path in parts}
    for path, sections in parts.items():
        for name, part in sections.items():
            texts[path] = replace_section(texts[path], name, part)
    return {**texts, **images, "docs/rules.md": update_page((ROOT / "docs/rules.md").read_text(encoding="utf-8"))}


def main() -> int:
    contents = {**files(), "config/schema.json": json.dumps(schema(), indent=2, ensure_ascii=False) + "\n"}
    for path, text in contents.items():
        (ROOT / path).write_text(text, encoding="utf-8")
    return 0


if __name__ == "__main__":
    sys.exit(main())
