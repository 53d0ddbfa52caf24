"""The definition of a part, and the helpers for obtaining one: the cache, running a program, and error reporting.

Standard library only.
"""

import os
import shutil
import subprocess
import tempfile
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

from agent.demo.program_directory import SHARED_DIRECTORIES, make_program_directory

LogFunction = Callable[[str], None]
SBIN = "/usr/sbin:/sbin"


class CannotObtain(Exception):
    """The part cannot be obtained on this machine. The message gives the reason."""


@dataclass(frozen=True)
class Part:
    """A dependency of the tests that is not a Python package.

    `purpose` completes the phrase "needed to ...". `hint` tells the user how to get it. `fallback` describes what is used without it.
    """

    name: str
    purpose: str
    hint: str
    find: Callable[[], Path | None]
    obtain: Callable[[LogFunction], None]
    """Fetches the part, and reports progress if that takes long."""
    cost: str
    fallback: str | None = None
    system_packages: tuple[str, ...] = ()
    """What has to be installed on the machine before `obtain` runs. Never set for a part of `make test`."""

    @property
    def left_out(self) -> str:
        """The description of this part in the report of skipped tests."""
        return f"no {self.name}, needed to {self.purpose}"


@dataclass(frozen=True)
class Missing:
    """A part that could not be obtained, with the reason."""

    part: Part
    cause: str


def cache_bin() -> Path:
    """Return the cache directory for the programs that the tests have fetched."""
    base = os.environ.get("XDG_CACHE_HOME") or str(Path.home() / ".cache")
    return Path(base) / "quorate" / "bin"


def versions_directory() -> Path:
    """Return the cache directory that has one directory for each version that is not the distribution's."""
    return cache_bin().parent / "versions"


@contextmanager
def scratch_directory() -> Iterator[Path]:
    """Yield a temporary directory in the cache, so that its contents can be renamed into place."""
    cache_bin().parent.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix=".scratch-", dir=cache_bin().parent) as name:
        yield Path(name)


def program_directory() -> Path:
    """Return a new directory in which programs can run, even if /tmp is mounted `noexec`. It is removed at exit."""
    cache_bin().parent.mkdir(parents=True, exist_ok=True)
    directory = make_program_directory("q-programs-", (*SHARED_DIRECTORIES, cache_bin().parent))
    assert directory is not None, f"{cache_bin().parent} is mounted noexec; set XDG_CACHE_HOME to a directory that is not"
    return directory


def find_program(name: str, version: str | None = None, version_args: tuple[str, ...] = ("version",)) -> Path | None:
    """Find a program on PATH, in the sbin directories or in the cache. With `version`, its version output must contain that text."""
    on_path = shutil.which(name) or shutil.which(name, path=SBIN)
    candidates = [Path(candidate) for candidate in (on_path, shutil.which(name, path=str(cache_bin()))) if candidate is not None]
    return next((candidate for candidate in candidates if version is None or version in _output_of(candidate, version_args)), None)


def _output_of(program: Path, version_args: tuple[str, ...]) -> str:
    try:
        result = subprocess.run((program, *version_args), check=False, capture_output=True, text=True, timeout=240)
    except OSError, subprocess.TimeoutExpired:
        return ""
    return result.stdout + result.stderr


def put_into_cache(program: Path) -> None:
    """Copy a program into the cache atomically."""
    cache_bin().mkdir(parents=True, exist_ok=True)
    partial = cache_bin() / f".{program.name}.{os.getpid()}"
    shutil.copy2(program, partial)
    partial.chmod(0o755)
    partial.replace(cache_bin() / program.name)


def link_into_cache(program: Path) -> None:
    """Create a symlink to a cached program in the cache's `bin`. The link is relative, so the cache can be moved."""
    cache_bin().mkdir(parents=True, exist_ok=True)
    link = cache_bin() / f".{program.name}.{os.getpid()}"
    link.symlink_to(os.path.relpath(program, cache_bin()))
    link.replace(cache_bin() / program.name)


def run(
    *command: str,
    directory: Path = Path("/"),
    timeout_s: float = 600,
    environment: Mapping[str, str] | None = None,
    error_prefix: str = "E:",
    nice: bool = False,
) -> str:
    """Run a program and return its output. With `nice`, it runs at a low priority.

    If it fails, raise CannotObtain with the lines that start with `error_prefix`, or else with its last line.
    """
    try:
        result = subprocess.run(
            ("nice", *command) if nice else command,
            check=False,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            timeout=timeout_s,
            cwd=directory,
            env=os.environ | {"LC_ALL": "C", "PIP_CACHE_DIR": str(cache_bin().parent / "pip")} | dict(environment or {}),
        )
    except subprocess.TimeoutExpired as error:
        raise CannotObtain(f"{command[0]} did not end within {timeout_s:.0f} s") from error
    except OSError as error:
        raise CannotObtain(f"{command[0]}: {error.strerror}") from error
    if result.returncode != 0:
        lines = result.stdout.splitlines()
        error_lines = [line for line in lines if line.startswith(error_prefix)] or lines[-1:]
        raise CannotObtain(f"{command[0]} said: {' '.join(error_lines)[:300]}")
    return result.stdout
