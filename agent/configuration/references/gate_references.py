"""Resolves and validates what gates refer to in the rest of the configuration."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Document, Path, Problem
from agent.configuration.parsing.error_messages import did_you_mean
from agent.configuration.sections.gates import MAX_COMPONENTS, Alternative, Choice, Condition
from agent.policies.gates import Component, GateSpec, Requirement


def check_of(need: str) -> str:
    """Return the check name in CHECK or CHECK/PART."""
    return need.partition("/")[0]


def all_needs(configuration: Configuration) -> frozenset[str]:
    """Return the checks and components whose results the agents share for gates and traffic splits."""
    sides = (side for split in configuration.traffic.values() for side in split.sides.values())
    return frozenset(need for condition in (*configuration.gates.values(), *sides) for need in needs_in(condition))


def gate_specs(configuration: Configuration, nodes: Collection[str] | None = None) -> tuple[GateSpec, ...]:
    """Return the specs of all gates, sorted by name.

    If `ha` is disabled, its gate omits the requirements on the secondary cloudspace. With `nodes`, only the check results of those nodes
    count.
    """
    if nodes is not None:
        configuration = configuration.model_copy(update={"nodes": {name: configuration.nodes[name] for name in nodes}})
    return tuple(
        GateSpec(name, _resolve_needs(configuration, gate.needs, _ignored_check(configuration, name)), gate.hold, gate.allow_degraded)
        for name, gate in sorted(configuration.gates.items())
    )


def needs_of(configuration: Configuration, condition: Condition) -> Requirement:
    return _resolve_needs(configuration, condition.needs, None)


def _ignored_check(configuration: Configuration, gate: str) -> str | None:
    """Return the name of the check that this gate ignores, or None.

    If `ha` is disabled, its gate ignores the check of the secondary cluster.
    """
    ha = configuration.ha
    return ha.secondary if ha is not None and not ha.enabled and ha.gate == gate else None


def _resolve_needs(
    configuration: Configuration, entries: Sequence[str | Choice | tuple[str, ...]], ignored_check: str | None
) -> Requirement:
    """Return a requirement that is met when all of the entries are met."""
    requirements = tuple(need for entry in entries if (need := _resolve_need(configuration, entry, ignored_check)) is not None)
    return Requirement(len(requirements), requirements)


def _resolve_need(
    configuration: Configuration, entry: str | Choice | tuple[str, ...], ignored_check: str | None
) -> Component | Requirement | None:
    if isinstance(entry, str):
        return None if check_of(entry) == ignored_check else Component(entry, _nodes_running(configuration, entry))
    if not isinstance(entry, Choice):
        return _resolve_needs(configuration, entry, ignored_check) if any(check_of(name) != ignored_check for name in entry) else None
    alternatives = _resolve_needs(configuration, _alternatives(entry), ignored_check).items
    return Requirement(min(entry.at_least or 1, len(alternatives)), alternatives) if alternatives else None


def _alternatives(choice: Choice) -> tuple[Alternative, ...]:
    return choice.any or choice.of or ()


def _nodes_running(configuration: Configuration, need: str) -> tuple[str, ...]:
    """Return the nodes that run the check named in `need`, which has the form CHECK or CHECK/PART."""
    entry = configuration.checks[check_of(need)]
    return tuple(sorted(node for node in configuration.nodes if entry.on is None or node in entry.on))


def validate_gates(configuration: Configuration, document: Document) -> Iterator[Problem]:
    """Yield the errors in the `gates` and `ha` sections."""
    checks = document.names("checks")
    for name, gate in configuration.gates.items():
        yield from condition_problems(("gates", name, "needs"), gate, configuration, checks, name)
    yield from _ha_problems(configuration, checks)
    if len(all_needs(configuration)) > MAX_COMPONENTS:
        subject = "the gates and traffic splits" if configuration.traffic else "the gates"
        sentence = f"{subject} together need more than {MAX_COMPONENTS} different checks and components, which is the limit"
        yield Problem(("gates" if configuration.gates else "traffic",), sentence)


def condition_problems(
    base: Path, condition: Condition, configuration: Configuration, checks: tuple[str, ...], gate: str = ""
) -> Iterator[Problem]:
    """Yield the errors in the `needs` list at `base`."""
    yield from _list_problems(base, condition.needs)
    for path, need in _needs_with_paths(base, condition):
        if check_of(need) not in checks:
            yield Problem(path, _unknown_check_message(gate, need, configuration, checks))
    for index, entry in enumerate(condition.needs):
        if isinstance(entry, Choice):
            yield from _choice_problems((*base, index), entry)


def _unknown_check_message(gate: str, need: str, configuration: Configuration, checks: tuple[str, ...]) -> str:
    if need == gate:
        return "a gate cannot need itself; list checks instead"
    if need in configuration.gates:
        return f"{need} is a gate, but only checks are allowed here; list the checks of {need} instead"
    return f"unknown check {check_of(need)}{did_you_mean(check_of(need), checks)}"


def needs_in(gate: Condition) -> tuple[str, ...]:
    """Return every CHECK and CHECK/PART that the condition refers to."""
    return tuple(need for _, need in _needs_with_paths((), gate))


def _needs_with_paths(base: Path, gate: Condition) -> Iterator[tuple[Path, str]]:
    """Yield every CHECK and CHECK/PART of the condition with its path in the file."""
    for index, entry in enumerate(gate.needs):
        if isinstance(entry, str):
            yield (*base, index), entry
            continue
        key = "any" if entry.any is not None else "of"
        for alternative_index, alternative in enumerate(_alternatives(entry)):
            path = (*base, index, key, alternative_index)
            if isinstance(alternative, str):
                yield path, alternative
            else:
                yield from (((*path, need_index), need) for need_index, need in enumerate(alternative))


def _choice_problems(path: Path, choice: Choice) -> Iterator[Problem]:
    if (choice.any is None) == (choice.of is None) or (choice.at_least is None) != (choice.of is None):
        yield Problem(path, "expected {any: [...]} or {at_least: 2, of: [...]}")
        return
    key, alternatives = ("any", choice.any) if choice.any is not None else ("of", choice.of or ())
    yield from _list_problems((*path, key), alternatives)
    for index, entry in enumerate(alternatives):
        if not isinstance(entry, str):
            yield from _list_problems((*path, key, index), entry)
    if choice.at_least is not None and alternatives and choice.at_least > len(alternatives):
        yield Problem((*path, "at_least"), f"expected at most {len(alternatives)} (the number of entries in `of`), not {choice.at_least}")


def _list_problems(path: Path, entries: Sequence[object]) -> Iterator[Problem]:
    if not entries:
        yield Problem(path, "the list is empty; expected names of checks, such as [east, west]")
    yield from (Problem((*path, index), "duplicate entry") for index, entry in enumerate(entries) if entry in entries[:index])


def _ha_problems(configuration: Configuration, checks: tuple[str, ...]) -> Iterator[Problem]:
    ha = configuration.ha
    if ha is None:
        return
    for key, name in (("primary", ha.primary), ("secondary", ha.secondary)):
        if name is not None and name not in checks:
            yield Problem(("ha", key), f"unknown check {name}{did_you_mean(name, checks)}")
    if ha.secondary is None and ha.enabled:
        yield Problem(("ha",), "secondary is not set; name the check of the second cloudspace, or set enabled to false")
    if ha.secondary == ha.primary:
        yield Problem(("ha", "secondary"), "primary and secondary are the same check; each cloudspace needs its own")
    gate = configuration.gates.get(ha.gate)
    if gate is None:
        yield Problem(("ha", "gate"), f"unknown gate {ha.gate}{did_you_mean(ha.gate, configuration.gates)}", (("gates",), ("ha", "gate")))
    elif not ha.enabled and all(check_of(need) == ha.secondary for _, need in _needs_with_paths((), gate)) and gate.needs:
        yield Problem(
            ("ha", "gate"),
            f"gate {ha.gate} needs only the secondary, which is disabled; add the primary to its needs",
            (("gates",), ("ha",)),
        )
