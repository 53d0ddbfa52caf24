"""Resolves and validates what gates refer to in the rest of the configuration."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from agent.configuration.document import Document, Path, Problem
from agent.configuration.gates import MOST_COMPONENTS, Alternative, Choice, Condition
from agent.configuration.model import Configuration
from agent.configuration.wording import nearest
from agent.policies.gates import Component, GateSpec, Needs


def check_of(need: str) -> str:
    """Return the check name in CHECK or CHECK/PART."""
    return need.partition("/")[0]


def checks_needed(configuration: Configuration) -> frozenset[str]:
    """Return the checks that any gate or side of a traffic split needs."""
    return frozenset(map(check_of, all_needs(configuration)))


def all_needs(configuration: Configuration) -> frozenset[str]:
    """Return the checks and components whose results the agents share for gates and traffic splits."""
    sides = (side for split in configuration.traffic.values() for side in split.sides.values())
    return frozenset(need for each in (*configuration.gates.values(), *sides) for need in named(each))


def gate_specs(configuration: Configuration, nodes: Collection[str] | None = None) -> tuple[GateSpec, ...]:
    """Return the specs of all gates, sorted by name.

    If `ha` is disabled, its gate omits the requirements on the secondary cloudspace. With `nodes`, only the check results of those nodes
    count.
    """
    if nodes is not None:
        configuration = configuration.model_copy(update={"nodes": {name: configuration.nodes[name] for name in nodes}})
    return tuple(
        GateSpec(name, _needs(configuration, gate.needs, _left_out(configuration, name)), gate.hold, gate.allow_degraded)
        for name, gate in sorted(configuration.gates.items())
    )


def needs_of(configuration: Configuration, condition: Condition) -> Needs:
    return _needs(configuration, condition.needs, None)


def _left_out(configuration: Configuration, gate: str) -> str | None:
    """Return the check that this gate ignores (the secondary of a disabled `ha`), or None."""
    ha = configuration.ha
    return ha.secondary if ha is not None and not ha.enabled and ha.gate == gate else None


def _needs(configuration: Configuration, given: Sequence[str | Choice | tuple[str, ...]], without: str | None) -> Needs:
    """Return a requirement that is met when all of the entries are met."""
    of = tuple(need for each in given if (need := _need(configuration, each, without)) is not None)
    return Needs(len(of), of)


def _need(configuration: Configuration, given: str | Choice | tuple[str, ...], without: str | None) -> Component | Needs | None:
    if isinstance(given, str):
        return None if check_of(given) == without else Component(given, _nodes(configuration, given))
    if not isinstance(given, Choice):
        return _needs(configuration, given, without) if any(check_of(each) != without for each in given) else None
    of = _needs(configuration, _alternatives(given), without).of
    return Needs(min(given.at_least or 1, len(of)), of) if of else None


def _alternatives(choice: Choice) -> tuple[Alternative, ...]:
    return choice.any or choice.of or ()


def _nodes(configuration: Configuration, need: str) -> tuple[str, ...]:
    """Return the nodes that run the check which `need` refers to."""
    entry = configuration.checks[check_of(need)]
    return tuple(sorted(node for node in configuration.nodes if entry.on is None or node in entry.on))


def judge_gates(configuration: Configuration, document: Document) -> Iterator[Problem]:
    """Yield the errors in the `gates` and `ha` sections."""
    checks = document.names("checks")
    for name, gate in configuration.gates.items():
        yield from condition_problems(("gates", name, "needs"), gate, configuration, checks, name)
    yield from _ha(configuration, checks)
    if len(all_needs(configuration)) > MOST_COMPONENTS:
        whose = "the gates and traffic splits" if configuration.traffic else "the gates"
        sentence = f"{whose} together need more than {MOST_COMPONENTS} different checks and components, which is the limit"
        yield Problem(("gates" if configuration.gates else "traffic",), sentence)


def condition_problems(
    base: Path, condition: Condition, configuration: Configuration, checks: tuple[str, ...], gate: str = ""
) -> Iterator[Problem]:
    """Yield the errors in the `needs` list at `base`."""
    yield from _list(base, condition.needs)
    for path, need in _named(base, condition):
        if check_of(need) not in checks:
            yield Problem(path, _unknown(gate, need, configuration, checks))
    for place, each in enumerate(condition.needs):
        if isinstance(each, Choice):
            yield from _choice((*base, place), each)


def _unknown(gate: str, need: str, configuration: Configuration, checks: tuple[str, ...]) -> str:
    if need == gate:
        return "a gate cannot need itself; list checks instead"
    if need in configuration.gates:
        return f"{need} is a gate, but only checks are allowed here; list the checks of {need} instead"
    return f"unknown check {check_of(need)}{nearest(check_of(need), checks)}"


def named(gate: Condition) -> tuple[str, ...]:
    """Return every CHECK and CHECK/PART that the condition refers to."""
    return tuple(need for _, need in _named((), gate))


def _named(base: Path, gate: Condition) -> Iterator[tuple[Path, str]]:
    """Yield every CHECK and CHECK/PART of the condition with its path in the file."""
    for place, each in enumerate(gate.needs):
        if isinstance(each, str):
            yield (*base, place), each
            continue
        key = "any" if each.any is not None else "of"
        for number, alternative in enumerate(_alternatives(each)):
            path = (*base, place, key, number)
            if isinstance(alternative, str):
                yield path, alternative
            else:
                yield from (((*path, inner), need) for inner, need in enumerate(alternative))


def _choice(path: Path, choice: Choice) -> Iterator[Problem]:
    if (choice.any is None) == (choice.of is None) or (choice.at_least is None) != (choice.of is None):
        yield Problem(path, "expected {any: [...]} or {at_least: 2, of: [...]}")
        return
    key, of = ("any", choice.any) if choice.any is not None else ("of", choice.of or ())
    yield from _list((*path, key), of)
    for place, each in enumerate(of):
        if not isinstance(each, str):
            yield from _list((*path, key, place), each)
    if choice.at_least is not None and of and choice.at_least > len(of):
        yield Problem((*path, "at_least"), f"expected at most {len(of)} (the number of entries in `of`), not {choice.at_least}")


def _list(path: Path, of: Sequence[object]) -> Iterator[Problem]:
    if not of:
        yield Problem(path, "the list is empty; expected names of checks, such as [east, west]")
    yield from (Problem((*path, place), "duplicate entry") for place, each in enumerate(of) if each in of[:place])


def _ha(configuration: Configuration, checks: tuple[str, ...]) -> Iterator[Problem]:
    ha = configuration.ha
    if ha is None:
        return
    for key, name in (("primary", ha.primary), ("secondary", ha.secondary)):
        if name is not None and name not in checks:
            yield Problem(("ha", key), f"unknown check {name}{nearest(name, checks)}")
    if ha.secondary is None and ha.enabled:
        yield Problem(("ha",), "secondary is not set; name the check of the second cloudspace, or set enabled to false")
    if ha.secondary == ha.primary:
        yield Problem(("ha", "secondary"), "primary and secondary are the same check; each cloudspace needs its own")
    gate = configuration.gates.get(ha.gate)
    if gate is None:
        yield Problem(("ha", "gate"), f"unknown gate {ha.gate}{nearest(ha.gate, configuration.gates)}", (("gates",), ("ha", "gate")))
    elif not ha.enabled and all(check_of(need) == ha.secondary for _, need in _named((), gate)) and gate.needs:
        yield Problem(
            ("ha", "gate"),
            f"gate {ha.gate} needs only the secondary, which is disabled; add the primary to its needs",
            (("gates",), ("ha",)),
        )
