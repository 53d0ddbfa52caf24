"""Validation of a check's type, level and type-specific options.

This is the only part of the configuration code that imports a check's module, and with it the client library. It does so only for the types
that the file uses.
"""

from __future__ import annotations

import functools
from collections.abc import Iterator, Mapping

from agent.configuration.check_labels import label_problems
from agent.configuration.model import CheckEntry, Configuration
from agent.configuration.parsing.document import Path, Problem, SourceLocation
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.parsing.validation import Section, validate
from agent.configuration.secrets import remember_secrets
from agent.configuration.sections.objective import OBJECTIVE_EXPECTED, objective_ratio
from agent.decision.severity import Severity
from agent.toolkit.errors import ConfigurationError
from checks.base import AnyCheck, CheckOptions, Level
from checks.default_level import DefaultLevelOptions
from checks.loading import KindUnavailable, is_plugin, known_kinds, load_kind

_LEVELS = tuple(Level)
_ASKS_FOR_NOTHING = (None, 0, (), "", "any")
load_kind_cached = functools.cache(load_kind)
"""Cached, so that the installed packages are searched once for each check type instead of once for each check."""


def build_check(entry: CheckEntry) -> AnyCheck:
    """Construct the check, importing its type if necessary. Raises ConfigurationError."""
    options = options_of(entry)
    remember_secrets(None, options)  # a check worker has not loaded the configuration
    return load_kind_cached(entry.type)(entry.level, options)


def options_of(entry: CheckEntry) -> CheckOptions:
    """Return a check's options as an instance of its type's options model.

    Raises ConfigurationError if they are invalid, which cannot happen for a check of a loaded configuration.
    """
    if entry.options is not None:
        return entry.options
    options, problems = validate_options("", entry, {})
    if options is None or problems:
        raise ConfigurationError(tuple(f"{entry.type}: {problem.sentence}" for problem in problems))
    return options


def validate_options(name: str, entry: CheckEntry, locations: Mapping[Path, SourceLocation]) -> tuple[CheckOptions | None, list[Problem]]:
    """Return the validated options of check `name`, and the errors in its type, level and options."""
    base: Path = ("checks", name)
    if entry.type not in known_kinds():
        kinds = ", ".join(known_kinds())
        return None, [
            Problem((*base, "type"), f"unknown type {entry.type}{did_you_mean(entry.type, known_kinds())}; available types are {kinds}")
        ]
    try:
        kind = load_kind_cached(entry.type)
    except KindUnavailable as error:
        return None, [Problem((*base, "type"), " ".join(str(error).split()))]
    keys = entry.extra_values
    if "severity" in kind.options_model.model_fields and "severity" in entry.model_fields_set:
        keys["severity"] = entry.severity
    elif entry.severity not in tuple(Severity):
        return None, [Problem((*base, "severity"), f"expected one of {', '.join(Severity)}")]
    problems = _level_problems(base, entry, kind)
    if "labels" in kind.options_model.model_fields and "labels" in entry.model_fields_set:
        keys["labels"] = entry.labels
    else:
        problems += label_problems((*base, "labels"), entry.labels)
    if "objective" in kind.options_model.model_fields and "objective" in entry.model_fields_set:
        keys["objective"] = entry.objective
    elif entry.objective is not None and objective_ratio(entry.objective) is None:
        problems.append(Problem((*base, "objective"), OBJECTIVE_EXPECTED))
    validated = validate(kind.options_model, keys, Section(locations, base, tuple(CheckEntry.model_fields)))
    problems += validated.problems
    if validated.model is not None and not problems:
        entry.cache_options(validated.model)
    return validated.model, problems


def _level_problems(base: Path, entry: CheckEntry, kind: type[AnyCheck]) -> list[Problem]:
    if entry.level in kind.levels or _uses_default_level(entry):
        return []
    levels = " or ".join(level.value for level in Level if level in kind.levels)
    return [
        Problem(
            (*base, "level"),
            f"checks of type {entry.type} do not support level {entry.level}; set level to {levels}",
            ((*base, "level"), (*base, "type")),
        )
    ]


def _uses_default_level(entry: CheckEntry) -> bool:
    return "level" not in entry.model_fields_set and not is_plugin(entry.type)


def with_default_levels(configuration: Configuration) -> Configuration:
    """Return a copy of a valid configuration in which each built-in check without `level` has a level that tests its options."""
    checks = {name: _with_default_level(entry) for name, entry in configuration.checks.items() if _uses_default_level(entry)}
    return configuration.model_copy(update={"checks": configuration.checks | checks})


def _with_default_level(entry: CheckEntry) -> CheckEntry:
    kind = load_kind_cached(entry.type)
    needed = [] if kind.adapts_default_level else [level for _, level in _needed_levels(entry)]
    entry = entry.model_copy(update={"level": max((kind.default_level, *needed), key=_LEVELS.index)})
    if isinstance(entry.options, DefaultLevelOptions):
        entry.cache_options(entry.options.at_default_level(needs_only_liveness=not needed))
    return entry


def ignored_options(entry: CheckEntry) -> Iterator[tuple[str, Level]]:
    """Yield each option that asks for a test which the check's level omits, with the level that it needs."""
    options = entry.options
    if options is None or is_plugin(entry.type):
        return
    if isinstance(options, DefaultLevelOptions) and options.has_default_level:  # such a check tests whatever is configured
        return
    yield from ((key, level) for key, level in _needed_levels(entry) if _LEVELS.index(level) > _LEVELS.index(entry.level))


def _needed_levels(entry: CheckEntry) -> Iterator[tuple[str, Level]]:
    """Yield each option that asks for a test above liveness, with the level of that test."""
    options = entry.options
    for level, keys in load_kind_cached(entry.type).option_levels.items():
        for key in keys:
            if options is not None and key in options.model_fields_set and getattr(options, key) not in _ASKS_FOR_NOTHING:
                yield key, level
