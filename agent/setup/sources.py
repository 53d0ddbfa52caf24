"""Calls the importer for a file of `--from`. The file's name or a prefix gives its format, never its content."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import NamedTuple

from agent.configuration.loader import read_text
from agent.configuration.parsing.document import Tree, UnreadableDocument, read_foreign_document
from agent.setup import container_variables, keepalived, patroni, repmgr, sentinel, variables
from agent.setup.import_result import ImportResult, ThisHost
from agent.setup.placeholders import PLACEHOLDER, refuse_template
from agent.setup.settings import Settings
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.text import clean
from agent.toolkit.tokens import without_comment

FORMATS = {
    "compose": ("*compose*.y*ml", "*compose*.json"),
    "env": ("*.env", ".env.*"),
    "patroni": ("*patroni*", "patroni/*"),
    "repmgr": ("*repmgr*",),
    "keepalived": ("*keepalived*", "keepalived/*"),
    "sentinel": ("*sentinel*",),
}
"""The usual names of each format's files. The first match counts."""
SERVICE_VARIABLES = f"REPMGR_PARTNER_NODES, {' or '.join(container_variables.SERVICES)}"
MAX_LINES = 20_000
MAX_SERVICES = 32
UNDECODABLE = "\ufffd"


class Source(NamedTuple):
    """A file to import, and its key in FORMATS."""

    path: Path
    format: str


def identify(arguments: Iterable[Path]) -> list[Source]:
    """Return the source for each FILE or FORMAT:FILE. Raises ConfigurationError.

    A file with an unusual name continues the one before it, if both have the same suffix.
    """
    sources: list[Source] = []
    for path in arguments:
        prefix, _, rest = str(path).partition(":")
        usual = (name for name, patterns in FORMATS.items() if any(path.match(pattern, case_sensitive=False) for pattern in patterns))
        if rest and prefix in FORMATS:
            sources.append(Source(Path(rest), prefix))
        elif name := next(usual, None) or (sources and sources[-1].path.suffix == path.suffix and sources[-1].format):
            sources.append(Source(path, name))
        else:
            read_text(path, errors="replace")  # a mistyped name is the likelier error
            advice = f"write --from FORMAT:{path}, where FORMAT is one of {', '.join(FORMATS)}"
            raise ConfigurationError((f"{path}: the name does not give the file's format; {advice}",))
    return sources


def read(source: Source, host: ThisHost) -> dict[str, ImportResult]:
    """Import a configuration file, and return the results keyed by a label for their origin.

    There is one result, except for a Compose file, which has one for each service. Raises ConfigurationError.
    """
    path = source.path
    text = read_text(path, errors="replace")
    try:
        if "\0" in text:
            raise ConfigurationError(("the file contains NUL bytes; if it is UTF-16 or UTF-32 text, save it as UTF-8",))
        if not text.strip():
            raise ConfigurationError(("the file is empty",))
        if text.lstrip().startswith("```"):
            raise ConfigurationError(("the file begins with a Markdown code fence; remove the lines with ```",))
        if text.count("\n") > MAX_LINES:
            raise ConfigurationError((f"the file has more than {MAX_LINES} lines",))
        readings = {f"{path}{suffix}": reading for suffix, reading in _read(source, text, host)}
        if UNDECODABLE in repr([(result.keys, result.secrets) for result in readings.values()]):
            raise ConfigurationError((_encoding_error(text),))
    except ConfigurationError as error:
        problem = _encoding_error(text) if UNDECODABLE in error.problems[0] else error.problems[0]
        raise ConfigurationError((f"{path}: {clean(problem, 400)}",)) from None
    return readings


def describes_other_hosts(path: Path) -> bool:
    """Return whether a Compose file sets one of the variables from which `read` imports a group."""
    names = "|".join(("REPMGR_PARTNER_NODES", "REPMGR_NODE_NAME", *container_variables.SERVICES))
    assignment = rf"""(?<![\w{{])(?:{names})["']?[^\S\n]*+[:=]"""
    lines = (without_comment(line, "#") for line in read_text(path, errors="replace").splitlines())
    return any(re.search(assignment, line, re.IGNORECASE) for line in lines)


def _encoding_error(text: str) -> str:
    """Return the message for a value that is not valid UTF-8. Comments are skipped, because they may be in any encoding."""
    lines = (number for number, line in enumerate(text.split("\n"), 1) if UNDECODABLE in without_comment(line, "#!"))
    number = next(lines, None)
    return f"line {number}: invalid UTF-8; save the file as UTF-8" if number else "an escape sequence in a value is not valid UTF-8"


def _read(source: Source, text: str, host: ThisHost) -> Iterator[tuple[str, ImportResult]]:
    if source.format == "compose":
        yield from _read_compose(text, host)
        return
    refuse_template(text)
    match source.format:
        case "keepalived":
            yield "", keepalived.read(text, host, source.path.stem)
        case "sentinel":
            yield "", sentinel.read(text, host)
        case "patroni":
            yield "", patroni.read(_parse_yaml(text), host)
        case "repmgr":
            yield "", repmgr.read(text, host)
        case _:
            reading = ImportResult()
            if not _read_variables(variables.read_file(text, reading), reading, host):
                raise ConfigurationError((f"found no service to import; expected the variable {SERVICE_VARIABLES}",))
            yield "", reading


def _read_compose(text: str, host: ThisHost) -> Iterator[tuple[str, ImportResult]]:
    try:
        tree = _parse_yaml(text)
    except ConfigurationError:
        refuse_template(text)  # only now, because a valid Compose file may contain Docker's own templates
        raise
    count = 0
    for name, environment, reading in variables.read_compose(tree):
        try:
            if _read_variables(environment, reading, host):
                count += 1
                yield f" (service {clean(name, 60)})", reading
        except ConfigurationError as error:
            raise ConfigurationError((f"service {name}: {error.problems[0]}",)) from None
        if count > MAX_SERVICES:
            raise ConfigurationError((f"the file has more than {MAX_SERVICES} services to import",))
    if not count:
        raise ConfigurationError(
            (f"no service sets {SERVICE_VARIABLES}; if they are in an env_file, pass the output of `docker compose config`",)
        )


def _read_variables(environment: Mapping[str, str], reading: ImportResult, host: ThisHost) -> bool:
    """Import the variables, if they describe a service. Return whether they do."""
    is_repmgr = "REPMGR_PARTNER_NODES" in environment or "REPMGR_NODE_NAME" in environment
    if not is_repmgr and not any(environment.get(name) for name in container_variables.SERVICES):
        return False
    variables.refuse_templates(environment)
    if is_repmgr:
        repmgr.read_environment(Settings(environment), reading)
    else:
        container_variables.read(Settings(environment), reading, host)
    return True


def _parse_yaml(text: str) -> dict[str, Tree]:
    try:
        return read_foreign_document(text)
    except UnreadableDocument as error:
        line = "".join(text.split("\n")[error.line - 1 : error.line])
        sentence = "the line has a placeholder; render the template first" if PLACEHOLDER.search(line) else error.sentence
        raise ConfigurationError((f"line {error.line}: {sentence}",)) from None
