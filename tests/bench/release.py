"""Provides the code of an earlier commit, so that a benchmark can measure it beside this checkout."""

import compileall
import contextlib
import subprocess
import tempfile
from collections.abc import Iterator, Mapping

from tests.lab.network import ROOT
from tests.polling import WAIT_LIMIT_S

THIS_CHECKOUT = "this checkout"
PACKAGES = ("agent", "checks", "actions")


@contextlib.contextmanager
def environment_of(version: str) -> Iterator[Mapping[str, str]]:
    """Yield the environment variables with which `python -m agent` runs this version, which is a commit or THIS_CHECKOUT."""
    if version == THIS_CHECKOUT:
        for package in PACKAGES:  # as for a commit: compiling at the start would leave an agent larger
            compileall.compile_dir(ROOT / package, quiet=2)
        yield {}
        return
    command = ["git", "archive", version, *PACKAGES]
    archive = subprocess.run(command, check=True, stdout=subprocess.PIPE, cwd=ROOT, timeout=WAIT_LIMIT_S).stdout
    with tempfile.TemporaryDirectory(prefix="q-release-") as directory:
        subprocess.run(["tar", "-x", "-C", directory], input=archive, check=True, timeout=WAIT_LIMIT_S)  # noqa: S607
        compileall.compile_dir(directory, quiet=2)
        yield {"PYTHONPATH": directory, "PYTHONSAFEPATH": "1"}
