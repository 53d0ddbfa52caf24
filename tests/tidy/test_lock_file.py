"""requirements.lock matches pyproject.toml."""

import re
import tomllib

from tests.tidy import code


def test_lock_file_pins_every_dependency_and_names_no_host() -> None:
    project = tomllib.loads(code.text_of("pyproject.toml"))["project"]
    requirements = [
        *project["dependencies"],
        *(requirement for extra in project["optional-dependencies"].values() for requirement in extra),
    ]
    names = {re.split(r"[\[<>=~! ;]", requirement)[0].lower().replace("_", "-") for requirement in requirements}
    lock = code.text_of("requirements.lock")
    pinned = {line.split("==")[0].lower().replace("_", "-") for line in lock.splitlines() if "==" in line}
    code.assert_no_problems(f"requirements.lock: {name} is missing; run make lock" for name in sorted(names - pinned))
    assert not re.search(r"https?:|^\s*-", lock, re.MULTILINE)
