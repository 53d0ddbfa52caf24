from __future__ import annotations

import random

import pytest

from actions.postgres.pgbackrest import parse_options


@pytest.mark.parametrize("seed", range(10))
def test_the_stanzas_options_override_the_global_ones_in_any_layout(seed):
    chance = random.Random(seed)  # noqa: S311 (test data)
    expected: dict[str, dict[str, str]] = {"global": {}, "main": {}, "other": {}, "global:backup": {}}
    lines = ["before=any section"]
    for _ in range(20):
        section, key, value = chance.choice(list(expected)), f"key-{chance.randrange(8)}", "".join(chance.choices("a=#[]/", k=4))
        expected[section][key] = value
        pad = chance.choice(("", " ", "\t"))
        lines += [f"{pad}[{section}]{pad}", f"{pad}# {key}=comment", "", "no equals sign", f"{pad}{key}{pad}={pad}{value}{pad}"]
    assert parse_options(chance.choice(("\n", "\r\n")).join(lines), "main") == expected["global"] | expected["main"]
