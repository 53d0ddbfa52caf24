"""Copies the files that `quorate files` and `quorate init` write into the wheel. Everything else is declared in pyproject.toml."""

import runpy
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py


class BuildWithShippedFiles(build_py):
    """Adds agent/shipped."""

    def run(self) -> None:
        super().run()
        for path in runpy.run_path("agent/toolkit/shipped.py")["installed_paths"](Path()):
            target = Path(self.build_lib, "agent", "shipped", path)
            self.mkpath(str(target.parent))
            self.copy_file(str(path), str(target))


setup(cmdclass={"build_py": BuildWithShippedFiles})
