"""Generates text from the code: the reference tables of the manual, the examples in config/quorate.yaml, and config/schema.json.
It also generates the benchmark's tables and chart from its published results.

python -m tests.tidy.generate
"""

import inspect
import json
import posixpath
import re
import sys
import textwrap
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import yaml

from actions.endpoint import AnyEndpoint
from actions.loading import Package
from actions.loading import known_kinds as known_followers
from actions.loading import load_kind as load_follower
from agent.cli.command_table import COMMANDS
from agent.cli.main import full_command_group
from agent.configuration.model import FollowsLeaderEntry
from agent.configuration.schema import field_docstrings, schema
from agent.decision.severity import Severity
from agent.preconditions.catalogue import by_result_name
from agent.preconditions.definition import Precondition
from agent.reporting.metric_table import TABLE as METRICS
from checks.base import AnyCheck, Level
from checks.loading import known_kinds, load_kind
from checks.measuring import describe
from tests.bench import report, results, trouble_report
from tests.tidy.rule_table import update_page

ROOT = Path(__file__).resolve().parents[2]
ROUTING_INDENT = " " * 6
HELP_COLUMNS = 110
PAGE_COLUMNS = 140
COMMON_FROM_USES = 4
"""An option that this many commands share is described once."""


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


def measurement_list(kind: type[AnyCheck]) -> str:
    items = (f"- `{_series(describe(kind.kind, entry).metric, entry.labels)}`: {entry.help}" for entry in kind.measurements)
    return "".join(textwrap.fill(item, PAGE_COLUMNS, subsequent_indent="  ") + "\n" for item in items)


def _series(name: str, labels: Sequence[str]) -> str:
    """Return a metric with its labels, in Prometheus' notation."""
    return f"{name}{{{','.join(labels)}}}" if labels else name


def routing_table() -> str:
    """Return a table of the types of client routing."""
    descriptions = field_docstrings(FollowsLeaderEntry)
    rows = [(key, f"{descriptions[key][0].lower()}{descriptions[key][1:-1]}") for key in ("vip", "hook")]
    rows += [(f"dns: {{provider: {kind.kind}}}", kind.description) for kind in routing_types(Package.DNS)]
    rows += [(kind.kind, kind.description) for kind in routing_types(Package.PROXIES)]
    return "| `follows_leader` | what points to the primary |\n| --- | --- |\n" + "".join(
        f"| `{key}` | {description} |\n" for key, description in rows
    )


def metric_table() -> str:
    rows = (f"| `{_series(metric.name, metric.labels)}` | {metric.help_text} |\n" for metric in METRICS)
    return "| metric | description |\n| --- | --- |\n" + "".join(rows)


def precondition_table(severity: Severity) -> str:
    """Return a table of the preconditions that have this severity by default."""
    entries = [(name, entry) for name, entry in sorted(by_result_name().items()) if entry.severity is severity]
    rows = (f"| `{name}`{_critical_in(entry)} | {entry.result_names[0].description} |\n" for name, entry in entries)
    return "| name | what must be true |\n| --- | --- |\n" + "".join(rows)


def _critical_in(entry: Precondition) -> str:
    """Return a note that names the commands for which a failure is critical."""
    commands = [name for name, level in (("doctor", entry.in_doctor), ("check", entry.in_check)) if level is Severity.CRITICAL]
    return f" ({', '.join(commands)})" if commands else ""


def command_reference() -> str:
    """Return an index of the commands, the options that many of them share, and the rest of each one's help."""
    contexts = list(_commands(full_command_group(), None, "quorate"))
    uses = Counter(entry for context in contexts for entry in _parameters(context))
    common = [entry for entry, count in uses.most_common() if count >= COMMON_FROM_USES and entry[0].startswith("-")]
    names = (context.command_path for context in contexts)
    index = ",\n".join(f"[{name.removeprefix('quorate ')}](#{name.replace(' ', '-')})" for name in names)
    formatter = contexts[0].make_formatter()
    formatter.write_dl(common)
    sections = {"Common options": formatter.getvalue()}
    sections |= {context.command_path: _command_help(context, common) for context in contexts}
    return f"The commands are:\n{index}.\n" + "".join(f"\n## {name}\n\n```text\n{text}```\n" for name, text in sections.items())


def _parameters(context: Any) -> list[tuple[str, str]]:
    """Return the name and description of each argument and option, without what the usage line shows."""
    records = filter(None, (parameter.get_help_record(context) for parameter in context.command.params))
    return [
        (name, text) if name.startswith("-") else (name.split()[0].strip("[]."), text.removesuffix("[required]").rstrip())
        for name, text in records
    ]


def _command_help(context: Any, common: Sequence[tuple[str, str]]) -> str:
    """Return the help of a command, in which the common options are only named."""
    parameters = _parameters(context)
    own = [entry for entry in parameters if entry not in common]
    shared = [f"[{name.split()[0].rstrip(',')}]" for name, text in parameters if (name, text) in common]
    others = ["[OPTIONS]"] if any(name.startswith("-") for name, _ in own) else []
    arguments = [piece for piece in context.command.collect_usage_pieces(context) if piece != "[OPTIONS]"]
    formatter = context.make_formatter()
    formatter.write_text(" ".join([context.command_path, *shared, *others, *arguments]))
    with formatter.indentation():
        formatter.write_paragraph()
        formatter.write_text(inspect.cleandoc(context.command.help).removesuffix(f"\n\nExample: {context.command_path}"))
        if own:
            formatter.write_paragraph()
            formatter.write_dl(own)
    return str(formatter.getvalue())


def _commands(command: Any, parent: Any, name: str) -> Iterator[Any]:
    """Yield the context of each visible command."""
    context = command.context_class(command, parent, name, terminal_width=HELP_COLUMNS, max_content_width=HELP_COLUMNS)
    if not hasattr(command, "commands"):
        yield context
        return
    order = {entry.name: index for index, entry in enumerate(COMMANDS)} if parent is None else {}
    for subcommand_name, subcommand in sorted(command.commands.items(), key=lambda entry: order.get(entry[0], 0)):
        if not subcommand.hidden:
            yield from _commands(subcommand, context, subcommand_name)


def contents() -> str:
    """Return the manual's table of contents, from the site's navigation and the title of each page."""
    sections = []
    for entry in yaml.safe_load((ROOT / "mkdocs.yml").read_text())["nav"]:
        ((heading, pages),) = entry.items()
        if isinstance(pages, list):
            titles = {page: (ROOT / page).read_text().partition("\n")[0].removeprefix("# ") for page in pages}
            links = "".join(f"- [{title}]({posixpath.relpath(page, 'docs')})\n" for page, title in titles.items())
            sections.append(f"## {heading}\n\n{links}")
    return "\n".join(sections)


def replace_section(text: str, name: str, part: str) -> str:
    """Return the text with `part` between the markers of the named section."""
    markers = re.compile(rf"(^ *(?:#|<!--) written:begin {name}(?: -->)?\n).*?(^ *(?:#|<!--) written:end)", re.DOTALL | re.MULTILINE)
    assert len(markers.findall(text)) == 1, f"expected the marks written:begin {name} and written:end once"
    return markers.sub(lambda match: f"{match[1]}{part}{match[2]}", text)


def files() -> Mapping[str, str]:
    """Return the expected contents of each file that has generated text."""
    parts = {
        "config/quorate.yaml": {"checks": check_examples(), "followers": routing_examples()},
        "docs/README.md": {"contents": contents()},
        "docs/checks.md": {"checks": check_table()},
        "docs/check-types.md": {kind.kind: measurement_list(kind) for kind in check_types() if kind.measurements},
        "docs/routing.md": {"followers": routing_table()},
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
        parts.setdefault("docs/measurements.md", {})["busy"] = report.busy_section(published)
    trouble = results.published_trouble()
    parts.setdefault("README.md", {})["passing-trouble"] = trouble_report.headline(trouble)
    parts.setdefault("docs/measurements.md", {})["passing-trouble"] = trouble_report.section(trouble)
    texts = {path: (ROOT / path).read_text() for path in parts}
    for path, sections in parts.items():
        for name, part in sections.items():
            texts[path] = replace_section(texts[path], name, part)
    return {**texts, **images, "docs/rules.md": update_page((ROOT / "docs/rules.md").read_text())}


def main() -> int:
    texts = {**files(), "config/schema.json": json.dumps(schema(), indent=2, ensure_ascii=False) + "\n"}
    for path, text in texts.items():
        (ROOT / path).write_text(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
