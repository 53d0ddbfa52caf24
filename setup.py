"""Lists the packages, and copies the files that `quorate files` and `quorate init` write into the wheel. The rest is in pyproject.toml."""

import runpy
from pathlib import Path

from setuptools import find_packages, setup
from setuptools.command.build_py import build_py


class BuildWithShippedFiles(build_py):
    """Adds agent/shipped."""

    def run(self) -> None:
        super().run()
        for path in runpy.run_path("agent/toolkit/shipped.py")["installed_paths"](Path()):
            target = Path(self.build_lib, "agent", "shipped", path)
            self.mkpath(str(target.parent))
            self.copy_file(str(path), str(target))


setup(
    packages=["quorate", *find_packages(include=["agent*", "checks*", "actions*"])],  # discovery cannot find a renamed directory
    cmdclass={"build_py": BuildWithShippedFiles},
)
