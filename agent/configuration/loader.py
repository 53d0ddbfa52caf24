"""Loads the configuration file, or reports all of its errors at once, one per line: `FILE:LINE: path.to.key: message`.

A file with any error yields no Configuration. The loader reads only the given file, and the caller passes the environment in. Messages
quote only short values, and only under keys that cannot hold a secret.
"""

from __future__ import annotations

import hashlib
import os
import stat
from collections.abc import Iterable, Mapping
from dataclasses import replace
from pathlib import Path

from agent.configuration.check_kinds import with_default_levels
from agent.configuration.coordinator_defaults import with_coordinator_defaults
from agent.configuration.group_spec import coordinator_sites
from agent.configuration.member_checks import with_member_checks
from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Document, Problem, Tree, UnreadableDocument, dotted_path, read_document
from agent.configuration.parsing.document import Path as Place
from agent.configuration.parsing.validation import Section, validate
from agent.configuration.references.cross_validation import cross_validate
from agent.configuration.secrets import remember_secrets
from agent.configuration.single_node import with_single_node_defaults
from agent.toolkit.decoding import decode
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.files import open_nonblocking
from agent.toolkit.security.masking import remember, secrets_in_variables

MAX_FILE_BYTES = 1 << 20


def load(path: Path, environment: Mapping[str, str], *, skip_plugins: bool = False) -> Configuration:
    """Load the configuration file. Raises ConfigurationError with all of its errors, and no other exception.

    With `skip_plugins`, no check plugin is imported, and the options of such checks are not validated.
    """
    return _parse_and_validate(read_text(path), str(path), environment, skip_plugins=skip_plugins)[0]


def load_with_document(path: Path, environment: Mapping[str, str]) -> tuple[Configuration, Document]:
    """Like `load`, but also return the parsed document, which has the values as they were written."""
    return _parse_and_validate(read_text(path), str(path), environment)


def parse(text: str, name: str, environment: Mapping[str, str], *, skip_plugins: bool = False) -> Configuration:
    """Load the configuration from `text`, using `name` as the file name in messages. Raises ConfigurationError with all errors."""
    return _parse_and_validate(text, name, environment, skip_plugins=skip_plugins)[0]


def digest_of(text: str) -> bytes:
    """Return what identifies a version of the file's text."""
    return hashlib.sha256(text.encode()).digest()


def _parse_and_validate(
    text: str, name: str, environment: Mapping[str, str], *, skip_plugins: bool = False
) -> tuple[Configuration, Document]:
    try:
        document = read_document(text, environment)
    except UnreadableDocument as error:
        raise ConfigurationError((f"{name}:{error.line}: {error.sentence}",)) from None
    expanded = replace(document, values=with_member_checks(document.values))
    written = with_single_node_defaults(expanded.values)
    values = with_coordinator_defaults(written, environment)
    configuration = _validate_values(values, name, expanded, skip_plugins=skip_plugins)
    remember_secrets(name, configuration)
    remember((name, "environment"), secrets_in_variables(environment))
    for site in coordinator_sites(configuration):
        site_values = with_coordinator_defaults(written, environment, site)
        if site_values != values:
            configuration.set_site_variant(site, _validate_values(site_values, name, expanded, skip_plugins=skip_plugins))
    return configuration, document


def _validate_values(values: dict[str, Tree], name: str, document: Document, *, skip_plugins: bool) -> Configuration:
    validated = validate(Configuration, values, Section(document.locations))
    bare_sites = {path for path in document.empty_paths if path[::2] == ("groups", "sites") and len(path) == 3}
    filled = document.empty_paths.intersection(validated.filled) | bare_sites
    invalid_paths = document.invalid_paths - filled
    invalid = PathSet(invalid_paths)
    problems = [problem for problem in document.problems if problem.path not in filled]
    problems += [problem for problem in validated.problems if not invalid.covers(problem.path)]
    if validated.model is not None:
        faulty = PathSet((*validated.removed, *invalid_paths))
        problems += [
            problem
            for problem in cross_validate(validated.model, document, skip_plugins=skip_plugins)
            if not _is_suppressed(problem, faulty)
        ]
    if problems or validated.model is None:
        raise ConfigurationError(format_problems(name, document, problems))
    return with_default_levels(validated.model)


def read_text(path: Path, errors: str = "strict", newline: str | None = None) -> str:
    """Return the file's text, as `decode` does. Raises ConfigurationError."""
    try:
        with open(path, "rb", opener=open_nonblocking) as file:
            if not stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                raise ConfigurationError((f"{path} is not a regular file",))
            content = file.read(MAX_FILE_BYTES + 1)
    except IsADirectoryError:
        raise ConfigurationError((f"{path} is not a regular file",)) from None
    except OSError as error:
        raise ConfigurationError((f"cannot read {path}: {error.strerror or 'unknown error'}",)) from None
    if len(content) > MAX_FILE_BYTES:
        raise ConfigurationError((f"{path} is larger than {MAX_FILE_BYTES >> 20} MiB, the limit for a configuration file",))
    try:
        return decode(content, errors, newline=newline)
    except UnicodeDecodeError as error:
        line = error.object.count(b"\n", 0, error.start) + 1
        raise ConfigurationError((f"{path}:{line}: invalid UTF-8; save the file as UTF-8",)) from None


def format_problems(name: str, document: Document, problems: Iterable[Problem]) -> tuple[str, ...]:
    """Format the problems as lines, in file order and without duplicates."""
    located = sorted({(problem.line or document.line(problem.path), dotted_path(problem.path), problem.sentence) for problem in problems})
    return tuple(f"{name}:{line}: {path + ': ' if path else ''}{sentence}" for line, path, sentence in located)


def locate_problems(path: Path, environment: Mapping[str, str], problems: Iterable[Problem]) -> tuple[str, ...]:
    """Format errors that were found after the file was loaded, with their lines. Raises ConfigurationError if it has become unreadable."""
    try:
        return format_problems(str(path), read_document(read_text(path), environment), problems)
    except UnreadableDocument as error:
        raise ConfigurationError((f"{path}:{error.line}: {error.sentence}",)) from None


class PathSet:
    """A set of paths that have errors, indexed for fast lookup because there may be thousands."""

    def __init__(self, paths: Iterable[Place]) -> None:
        self._paths = frozenset(paths)
        self._prefixes = frozenset(entry[:length] for entry in self._paths for length in range(len(entry) + 1))

    def covers(self, path: Place) -> bool:
        """Return whether `path` is in the set or below a path in it."""
        return any(path[:length] in self._paths for length in range(len(path) + 1))

    def overlaps(self, path: Place) -> bool:
        """Return whether `path` is in the set, or above or below a path in it."""
        return path in self._prefixes or self.covers(path)


def _is_suppressed(problem: Problem, faulty: PathSet) -> bool:
    """Return whether the problem should be hidden because it may only be a consequence of another error.

    This is the case if it depends on a path that is equal to, above or below one of the invalid paths in `faulty`.
    """
    return any(faulty.overlaps(dependency) for dependency in problem.depends_on or (problem.path,))
