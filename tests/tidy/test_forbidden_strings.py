"""No file contains a machine-specific path, the host of a package registry, or the name of a private tool."""

from __future__ import annotations

import re
import tomllib
from collections.abc import Iterator

import pytest

from tests.tidy import code

MACHINE_PATH = re.compile(r"(?<![\w./}])/(root/|home/\w|Users/\w|work/|opt/wheels)|/tmp/" + "(brief|q-house)")
REGISTRIES = re.compile(
    "|".join(
        re.escape(host)
        for host in (
            *("py" + "pi.org", "python" + "hosted.org", "proxy." + "golang.org", "sum." + "golang.org", "npm" + "js.com", "npm" + "js.org"),
            *("crates" + ".io", "gh" + "cr.io", "quay" + ".io", "registry-1.docker" + ".io", "hub.docker" + ".com", "deb.debian" + ".org"),
        )
    )
)
TOOLING = re.compile("issues " + "show|sessions? " + "helper|before-" + "stop", re.IGNORECASE)


def matching_lines(pattern: re.Pattern[str], text: str) -> Iterator[tuple[int, str]]:
    for number, line in enumerate(text.splitlines(), start=1):
        if pattern.search(line):
            yield number, line.strip()[:100]


def violations(pattern: re.Pattern[str], reason: str) -> Iterator[str]:
    for path in code.files():
        for number, line in matching_lines(pattern, code.text_of(path)):
            yield f"{path}:{number}: {reason}: {line}"


@pytest.mark.parametrize(
    ("pattern", "reason"),
    [
        (MACHINE_PATH, "a machine-specific path"),
        (REGISTRIES, "a registry's host, which pip and apt configure"),
        (TOOLING, "a private tool"),
    ],
    ids=["machine", "registries", "tooling"],
)
def test_no_file_contains_a_forbidden_string(pattern: re.Pattern[str], reason: str) -> None:
    code.assert_no_problems(violations(pattern, reason))


@pytest.mark.parametrize(
    ("pattern", "text"),
    [
        (MACHINE_PATH, "path = '/ro" + "ot/.venv'"),
        (MACHINE_PATH, "see /wo" + "rk/main"),
        (MACHINE_PATH, "/ho" + "me/ann/x"),
        (REGISTRIES, "https://py" + "pi.org/simple"),
        (TOOLING, "run `issues " + "show 3`"),
    ],
)
def test_patterns_match_forbidden_strings(pattern: re.Pattern[str], text: str) -> None:
    assert list(matching_lines(pattern, text))


@pytest.mark.parametrize("text", ["net/work/x", "~/.cache/quorate", "/etc/quorate/quorate.yaml", "tests/lab/home/", "${HOME}/work/"])
def test_machine_path_pattern_ignores_portable_paths(text: str) -> None:
    assert not list(matching_lines(MACHINE_PATH, text))


def test_lock_file_pins_every_dependency_and_names_no_host() -> None:
    project = tomllib.loads(code.text_of("pyproject.toml"))["project"]
    requirements = [
        *project["dependencies"],
        *(requirement for extra in project["optional-dependencies"].values() for requirement in extra),
    ]
    names = {re.split(r"[\[<>=~! ;]", requirement)[0].lower().replace("_", "-") for requirement in requirements}
    lock = code.text_of("requirements.lock")
    pinned = {line.split("==")[0].lower().replace("_", "-") for line in lock.splitlines() if "==" in line}
    code.assert_no_problems(f"requirements.lock: {name} is missing; its first lines say how to renew it" for name in sorted(names - pinned))
    assert not re.search(r"https?:|^\s*-", lock, re.MULTILINE)
