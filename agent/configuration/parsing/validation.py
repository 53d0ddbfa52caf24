"""Validates a tree of values against a model. Returns every error with its path, and the part of the model that is valid. Pure.

Validation uses pydantic's strict JSON mode, which coerces nothing. A rejected value is retried in the expected spelling if its meaning is
unambiguous (coercion.py).

Invalid parts are removed (`removed` lists them) until the rest is valid, so that references can be checked even in a file with errors.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Mapping
from dataclasses import dataclass

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from agent.configuration.parsing.coercion import Coerced, coerce, coerce_discriminator
from agent.configuration.parsing.document import Path, Problem, SourceLocation, Tree
from agent.configuration.parsing.error_messages import closest_key, error_message, known_keys

MAX_ROUNDS = 50


@dataclass(frozen=True, slots=True)
class Validated[ModelT: BaseModel]:
    """The result of validation: the model of the valid part (None if there is none), the errors, and the paths that were removed.

    `filled` lists the empty sections that were replaced by their defaults.
    """

    model: ModelT | None
    problems: tuple[Problem, ...]
    removed: tuple[Path, ...]
    filled: tuple[Path, ...] = ()


@dataclass(frozen=True, slots=True)
class Section:
    """The part of the file to validate, at path `base` with the positions `locations`. `extra_keys` are allowed next to its own keys.

    `merged_from` lists the paths from which it was merged, highest precedence first.
    """

    locations: Mapping[Path, SourceLocation]
    base: Path = ()
    extra_keys: tuple[str, ...] = ()
    merged_from: tuple[Path, ...] = ()

    def raw_text(self, path: Path) -> str | None:
        """Return the scalar at `path` as it was written in the file, or None if it is not a scalar."""
        locations = (self.locations.get((*source, *path)) for source in self.merged_from or (self.base,))
        return next((location.raw_text for location in locations if location is not None), None)

    def allowed_keys(self, model: type[BaseModel], path: Path) -> tuple[str, ...]:
        """Return the keys that are allowed in the section that contains `path`."""
        return known_keys(model, path[:-1]) + (self.extra_keys if len(path) == 1 else ())


def validate[ModelT: BaseModel](model: type[ModelT], values: Mapping[str, Tree], section: Section) -> Validated[ModelT]:
    """Validate `values`. Never raises."""
    tree = copy.deepcopy(dict(values))
    problems: tuple[Problem, ...] | None = None
    removed: list[Path] = []
    originals: dict[Path, Tree] = {}
    for _ in range(MAX_ROUNDS):
        try:
            valid = model.model_validate_json(json.dumps(tree), strict=True)
        except ValidationError as error:
            found = error.errors(include_url=False, include_input=False)
            details = [detail for detail in found if detail["type"] != "default_factory_not_called"]  # it only follows another error
            if _coerce_all(tree, details, originals):
                continue
            if problems is None:
                problems = _problems(model, tree, details, section)
            removed_paths = _remove_invalid(tree, details)
            removed += [(*section.base, *path) for path in removed_paths]
            if () in removed_paths:
                break
        else:
            filled = [(*section.base, *path) for path, original in originals.items() if original is None]
            return Validated(valid, problems or (), tuple(removed), tuple(path for path in filled if not _has_problem(path, problems)))
    return Validated(None, problems or (), tuple(removed))


def path_of_loc(tree: Tree, loc: tuple[str | int, ...]) -> Path:
    """Convert pydantic's `loc` to a path in the tree, skipping the steps that are not in it, such as names of types and validators."""
    path: Path = ()
    for step in loc:
        inside = isinstance(tree, dict) and step in tree
        inside |= isinstance(tree, list) and isinstance(step, int) and step < len(tree)
        if inside:
            tree = _value_at(tree, (step,))
            path = (*path, step)
    return path


def _error_path(tree: Tree, error: ErrorDetails) -> Path:
    path = path_of_loc(tree, error["loc"])
    return (*path, error["loc"][-1]) if error["type"] == "missing" else path


def _value_at(tree: Tree, path: Path) -> Tree:
    for step in path:
        tree = tree[step]  # type: ignore[index]  # path_of_loc found it there
    return tree


def _has_problem(path: Path, problems: tuple[Problem, ...] | None) -> bool:
    return any(problem.path[: len(path)] == path for problem in problems or ())


def _coerce_all(tree: dict[str, Tree], errors: list[ErrorDetails], originals: dict[Path, Tree]) -> bool:
    """Coerce the rejected values whose meaning is unambiguous, and return whether any was changed.

    Each path is coerced at most once. `originals` records its previous value.
    """
    before = len(originals)
    error_paths = [path_of_loc(tree, error["loc"]) for error in errors]
    for error, error_path in zip(errors, error_paths, strict=True):
        path = error_path
        value = _value_at(tree, error_path)
        # `fence: atuo` is a typo, not a list.
        is_mistyped_choice = isinstance(value, str) and error["type"] == "tuple_type" and error_paths.count(error_path) > 1
        coerced = None if is_mistyped_choice else coerce(error, value)
        if error["type"] == "union_tag_invalid" and isinstance(value, dict):
            key, coerced = coerce_discriminator(error, value) or ("", None)
            path = (*path, key)
            value = value.get(key)
        if coerced is not None and path and path not in originals:
            originals[path] = value
            _set_value(tree, path, coerced)
    return len(originals) > before


def _set_value(tree: Tree, path: Path, value: Coerced) -> None:
    # path_of_loc found the path in the tree. A float is stored only until the next validation.
    _value_at(tree, path[:-1])[path[-1]] = value  # type: ignore[index, assignment]


def _remove_invalid(tree: dict[str, Tree], errors: list[ErrorDetails]) -> list[Path]:
    """Remove the invalid parts from `tree`, and return their paths.

    An invalid key is removed by itself. If a required key is missing, its whole section is removed. If a list item is invalid, the whole
    list is removed.
    """
    removed_paths: list[Path] = []
    for error in errors:
        path = _error_path(tree, error)
        if error["type"] == "missing":
            path = path[:-1]
        while path and isinstance(path[-1], int):
            path = path[:-1]
        if path not in removed_paths:
            removed_paths.append(path)
    for path in removed_paths:
        parent = _value_at(tree, path[:-1]) if path and path_of_loc(tree, path) == path else None
        if isinstance(parent, dict):
            parent.pop(str(path[-1]), None)
    return removed_paths


def _problems(model: type[BaseModel], tree: dict[str, Tree], errors: list[ErrorDetails], section: Section) -> tuple[Problem, ...]:
    """Return one problem for each path. For a union of types, report the alternative that matched most deeply."""
    deepest: dict[Path, tuple[Path, ErrorDetails]] = {}
    error_paths = [_error_path(tree, error) for error in errors]
    parents = {error_path[:-1] for error_path in error_paths}
    for error, path in zip(errors, error_paths, strict=True):
        if error["type"] == "too_short" and path in parents:  # it is too short only because its entries are invalid
            continue
        union_path = _union_path(tree, error, path)
        if union_path not in deepest or len(path) > len(deepest[union_path][0]):
            deepest[union_path] = (path, error)
    suggested = {(path[:-1], _suggested_key(error, path, model, section)) for path, error in deepest.values()}
    result: list[Problem] = []
    for path, error in deepest.values():
        if error["type"] == "missing" and (path[:-1], path[-1]) in suggested:
            continue
        full_path = (*section.base, *path)
        value = None if error["type"] == "missing" else _value_at(tree, path)
        result.append(Problem(full_path, error_message(error, full_path, section.raw_text(path), value, section.allowed_keys(model, path))))
    return tuple(result)


def _union_path(tree: Tree, error: ErrorDetails, path: Path) -> Path:
    """Return the path of the union-typed value that contains this error, or the error's own path if it is not inside a union."""
    loc = error["loc"]
    for length in range(1, len(loc)):
        before = path_of_loc(tree, loc[:length])
        if before == path_of_loc(tree, loc[: length + 1]) and error["type"] != "missing" and loc[length] != "[key]":
            return before
    return path


def _suggested_key(error: ErrorDetails, path: Path, model: type[BaseModel], section: Section) -> str:
    """For an unknown-key error, return the most similar valid key, or "" if there is none or the error is of another type.

    The caller does not also report the suggested key as missing.
    """
    if error["type"] != "extra_forbidden" or not path:
        return ""
    return closest_key(str(path[-1]), section.allowed_keys(model, path))
