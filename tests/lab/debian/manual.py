"""The scripts that the manual shows, for the tests that run them as they stand there."""

from __future__ import annotations

import re

from tests.lab.network import ROOT


def script_of(heading: str, page: str = "install.md") -> str:
    """The first one below this heading."""
    found = re.search(rf"^#+ {re.escape(heading)}\n.*?^```sh\n(.*?)^```", (ROOT / "docs" / page).read_text(), re.DOTALL | re.MULTILINE)
    assert found is not None, f"{page} has no script below {heading}"
    return found[1]
