"""Detects the format of a file and calls its importer: Patroni, keepalived, Sentinel, repmgr, Compose or environment variables."""

from __future__ import annotations

import re
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path

from agent.configuration.loader import read_text
from agent.configuration.parsing.document import Tree, UnreadableDocument, read_foreign_document
from agent.setup import container_variables, keepalived, patroni, repmgr, sentinel, variables
from agent.setup.import_result import ImportResult, ThisHost
from agent.setup.placeholders import PLACEHOLDER, refuse_template
from agent.setup.settings import Settings
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.text import clean
from agent.toolkit.tokens import without_comment

KNOWN_FORMATS = "patroni.yml, keepalived.conf, sentinel.conf, repmgr.conf, a Compose file or a file of environment variables"
SERVICE_VARIABLES = f"REPMGR_PARTNER_NODES, {' or '.join(container_variables.SERVICES)}"
MAX_LINES = 20_000
MAX_SERVICES = 32
UNDECODABLE = "\ufffd"


def read(path: Path, host: ThisHost) -> dict[str, ImportResult]:
    """Import a configuration file, and return the results keyed by a label for their origin.

    There is one result, except for a Compose file, which has one for each service. Raises ConfigurationError.
    """
    text = read_text(path, errors="replace")
    try:
        if "\0" in text:
            raise ConfigurationError(("the file contains NUL bytes; if it is UTF-16 or UTF-32 text, save it as UTF-8",))
        if not text.strip():
            raise ConfigurationError((f"the file is empty; expected {KNOWN_FORMATS}",))
        if text.lstrip().startswith("```"):
            raise ConfigurationError(("the file begins with a Markdown code fence; remove the lines with ```",))
        if text.count("\n") > MAX_LINES:
            raise ConfigurationError((f"the file has more than {MAX_LINES} lines",))
        readings = {f"{path}{suffix}": reading for suffix, reading in _read(text, host, path.stem)}
        if UNDECODABLE in repr([(result.keys, result.secrets) for result in readings.values()]):
            raise ConfigurationError((_encoding_error(text),))
    except ConfigurationError as error:
        problem = _encoding_error(text) if UNDECODABLE in error.problems[0] else error.problems[0]
        raise ConfigurationError((f"{path}: {clean(problem, 400)}",)) from None
    return readings


def is_compose_file(path: Path) -> bool:
    """Return whether the file is a Compose file, or a part of one without services. Raises ConfigurationError if it cannot be read."""
    text = read_text(path, errors="replace")
    return (
        _is_compose(text)
        or re.search(r"""(?m)(?:^|\A\{)["']?(?:services|include|networks|volumes|secrets|configs)["']? *:""", text) is not None
    )


def describes_other_hosts(path: Path) -> bool:
    """Return whether a Compose file sets one of the variables from which `read` imports a group."""
    names = "|".join(("REPMGR_PARTNER_NODES", "REPMGR_NODE_NAME", *container_variables.SERVICES))
    assignment = rf"""(?<![\w{{])(?:{names})["']?[^\S\n]*+[:=]"""
    lines = (without_comment(line, "#") for line in read_text(path, errors="replace").splitlines())
    return any(re.search(assignment, line, re.IGNORECASE) for line in lines)


def _has_line(text: str, start: str) -> bool:
    return re.search(rf"^[^\S\n]*+{start}", text, re.MULTILINE | re.IGNORECASE) is not None


def _is_compose(text: str) -> bool:
    return _has_line(text, r"""["']?services["']?[^\S\n]*+:""") and not _has_line(text, r"scope[^\S\n]*+:")


def _encoding_error(text: str) -> str:
    """Return the message for a value that is not valid UTF-8. Comments are skipped, because they may be in any encoding."""
    lines = (number for number, line in enumerate(text.split("\n"), 1) if UNDECODABLE in without_comment(line, "#!"))
    number = next(lines, None)
    return f"line {number}: invalid UTF-8; save the file as UTF-8" if number else "an escape sequence in a value is not valid UTF-8"


def _read(text: str, host: ThisHost, file_name: str) -> Iterator[tuple[str, ImportResult]]:
    has_line = partial(_has_line, text)
    if _is_compose(text):
        yield from _read_compose(text, host)
        return
    refuse_template(text)
    if has_line(r"(?:vrrp_instance|vrrp_script|global_defs)\b"):
        yield "", keepalived.read(text, host, file_name)
    elif has_line(r"sentinel[^\S\n]++(?:monitor|myid|known-)"):
        yield "", sentinel.read(text, host)
    elif has_line(r"""\{?[^\S\n]*+["']?(?:scope|restapi|bootstrap)["']?[^\S\n]*+:"""):
        yield "", patroni.read(_parse_yaml(text), host)
    elif has_line(r"conninfo\b"):
        yield "", repmgr.read(text, host)
    elif variables.ASSIGNMENT.search(text):
        reading = ImportResult()
        if not _read_variables(variables.read_file(text, reading), reading, host):
            raise ConfigurationError(
                (f"found no service to import; expected the variable {SERVICE_VARIABLES}, or `conninfo` in a repmgr.conf",)
            )
        yield "", reading
    else:
        raise ConfigurationError((f"unknown file format; expected {KNOWN_FORMATS}",))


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
