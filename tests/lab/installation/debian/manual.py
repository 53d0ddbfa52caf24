"""Extracts the scripts from the manual, for the tests that run them as written."""

import re

from tests.lab.network import ROOT


def manual_script(heading: str, page: str = "install.md", language: str = "sh") -> str:
    """Return the first block of code in this language below `heading`."""
    match = re.search(
        rf"^#+ {re.escape(heading)}\n.*?^```{language}\n(.*?)^```", (ROOT / "docs" / page).read_text(), re.DOTALL | re.MULTILINE
    )
    assert match is not None, f"{page} has no script below {heading}"
    return match[1]
