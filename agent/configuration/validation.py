"""Validates a tree of values against a model. Returns every error with its path, and the part of the model that is valid. Pure.

Validation uses pydantic's strict JSON mode, which coerces nothing. A rejected value is retried in the expected spelling if its meaning is
unambiguous (spelling.py).

Invalid parts are removed (`removed` lists them) until the rest is valid, so that references can be checked even in a file with errors.
"""

from __future__ import annotations

import copy
import json
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Generic, TypeVar

from pydantic import BaseModel, ValidationError
from pydantic_core import ErrorDetails

from agent.configuration.document import Path, Problem, Spot, Tree
from agent.configuration.spelling import Meant, chosen, meant
from agent.configuration.wording import closest_key, known_keys, sentence_of

ModelT = TypeVar("ModelT", bound=BaseModel)

MAX_ROUNDS = 50


@dataclass(frozen=True, slots=True)
class Validated(Generic[ModelT]):
    """The result of validation: the model of the valid part (None if there is none), the errors, and the paths that were removed.

    `filled` lists the empty sections that were replaced by their defaults.
    """

    model: ModelT | None
    problems: tuple[Problem, ...]
    cut: tuple[Path, ...]
    filled: tuple[Path, ...] = ()


@dataclass(frozen=True, slots=True)
class Section:
    """The part of the file to validate, at path `base` with the positions `locations`. `extra_keys` are allowed next to its own keys.

    `merged_from` lists the paths from which it was merged, highest precedence first.
    """

    spots: Mapping[Path, Spot]
    base: Path = ()
    also_known: tuple[str, ...] = ()
    merged_from: tuple[Path, ...] = ()

    def written(self, path: Path) -> str | None:
        """Return the scalar at `path` as it was written in the file, or None if it is not a scalar."""
        spots = (self.spots.get((*place, *path)) for place in self.merged_from or (self.base,))
        return next((spot.written for spot in spots if spot is not None), None)

    def known(self, model: type[BaseModel], path: Path) -> tuple[str, ...]:
        """Return the keys that are allowed in the section that contains `path`."""
        return known_keys(model, path[:-1]) + (self.also_known if len(path) == 1 else ())


def validate(model: type[ModelT], values: Mapping[str, Tree], section: Section) -> Validated[ModelT]:
    """Validate `values`. Never raises."""
    tree = copy.deepcopy(dict(values))
    problems: tuple[Problem, ...] | None = None
    cut: list[Path] = []
    mended: dict[Path, Tree] = {}
    for _ in range(MAX_ROUNDS):
        try:
            valid = model.model_validate_json(json.dumps(tree), strict=True)
        except ValidationError as error:
            faults = error.errors(include_url=False, include_input=False)
            if _mend(tree, faults, mended):
                continue
            if problems is None:
                problems = _problems(model, tree, faults, section)
            gone = _cut_out(tree, faults)
            cut += [(*section.base, *path) for path in gone]
            if () in gone:
                break
        else:
            filled = [(*section.base, *path) for path, was in mended.items() if was is None]
            return Validated(valid, problems or (), tuple(cut), tuple(path for path in filled if not _is_at_fault(path, problems)))
    return Validated(None, problems or (), tuple(cut))


def place_of(tree: Tree, loc: tuple[str | int, ...]) -> Path:
    """Convert pydantic's `loc` to a path in the tree, skipping the steps that are not in it, such as names of types and validators."""
    path: Path = ()
    for step in loc:
        inside = isinstance(tree, dict) and step in tree
        inside |= isinstance(tree, list) and isinstance(step, int) and step < len(tree)
        if inside:
            tree = _at(tree, (step,))
            path = (*path, step)
    return path


def _place(tree: Tree, fault: ErrorDetails) -> Path:
    place = place_of(tree, fault["loc"])
    return (*place, fault["loc"][-1]) if fault["type"] == "missing" else place


def _at(tree: Tree, path: Path) -> Tree:
    for step in path:
        tree = tree[step]  # type: ignore[index]  # path_of_loc found it there
    return tree


def _is_at_fault(path: Path, problems: tuple[Problem, ...] | None) -> bool:
    return any(problem.path[: len(path)] == path for problem in problems or ())


def _mend(tree: dict[str, Tree], faults: list[ErrorDetails], mended: dict[Path, Tree]) -> bool:
    """Coerce the rejected values whose meaning is unambiguous, and return whether any was changed.

    Each path is coerced at most once. `originals` records its previous value.
    """
    before = len(mended)
    places = [place_of(tree, fault["loc"]) for fault in faults]
    for fault, place in zip(faults, places, strict=True):
        path = place
        value = _at(tree, place)
        # `fence: atuo` is a typo, not a list.
        is_one_of_many = isinstance(value, str) and fault["type"] == "tuple_type" and places.count(place) > 1
        other = None if is_one_of_many else meant(fault, value)
        if fault["type"] == "union_tag_invalid" and isinstance(value, dict):
            key, other = chosen(fault, value) or ("", None)
            path = (*path, key)
            value = value.get(key)
        if other is not None and path and path not in mended:
            mended[path] = value
            _put(tree, path, other)
    return len(mended) > before


def _put(tree: Tree, path: Path, value: Meant) -> None:
    # path_of_loc found the path in the tree. A float is stored only until the next validation.
    _at(tree, path[:-1])[path[-1]] = value  # type: ignore[index, assignment]


def _cut_out(tree: dict[str, Tree], faults: list[ErrorDetails]) -> list[Path]:
    """Remove the invalid parts and return their paths: a wrong key, a section that lacks a key, or a whole list with a wrong item."""
    gone: list[Path] = []
    for fault in faults:
        path = _place(tree, fault)
        if fault["type"] == "missing":
            path = path[:-1]
        while path and isinstance(path[-1], int):
            path = path[:-1]
        if path not in gone:
            gone.append(path)
    for path in gone:
        holder = _at(tree, path[:-1]) if path and place_of(tree, path) == path else None
        if isinstance(holder, dict):
            holder.pop(str(path[-1]), None)
    return gone


def _problems(model: type[BaseModel], tree: dict[str, Tree], faults: list[ErrorDetails], section: Section) -> tuple[Problem, ...]:
    """Return one problem for each path. For a union of types, report the alternative that matched most deeply."""
    furthest: dict[Path, tuple[Path, ErrorDetails]] = {}
    places = [_place(tree, fault) for fault in faults]
    holders = {place[:-1] for place in places}
    for fault, path in zip(faults, places, strict=True):
        if fault["type"] == "too_short" and path in holders:  # it is too short only because its entries are invalid
            continue
        fork = _fork(tree, fault, path)
        if fork not in furthest or len(path) > len(furthest[fork][0]):
            furthest[fork] = (path, fault)
    suggested = {(path[:-1], _suggested(fault, path, model, section)) for path, fault in furthest.values()}
    result: list[Problem] = []
    for path, fault in furthest.values():
        if fault["type"] == "missing" and (path[:-1], path[-1]) in suggested:
            continue
        whole = (*section.base, *path)
        value = None if fault["type"] == "missing" else _at(tree, path)
        result.append(Problem(whole, sentence_of(fault, whole, section.written(path), value, section.known(model, path))))
    return tuple(result)


def _fork(tree: Tree, fault: ErrorDetails, path: Path) -> Path:
    """Return the path of the union on the way to this error, or the error's own path if there is none."""
    loc = fault["loc"]
    for length in range(1, len(loc)):
        before = place_of(tree, loc[:length])
        if before == place_of(tree, loc[: length + 1]) and fault["type"] != "missing" and loc[length] != "[key]":
            return before
    return path


def _suggested(fault: ErrorDetails, path: Path, model: type[BaseModel], section: Section) -> str:
    """Return the valid key that is closest to an unknown one, or "". That key is then not also reported as missing."""
    if fault["type"] != "extra_forbidden" or not path:
        return ""
    return closest_key(str(path[-1]), section.known(model, path))
