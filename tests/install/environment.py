"""Creates `.venv` with an editable quorate, the demo's Postgres and the test tools. This is what `make install` runs.

It runs on the machine's own Python before anything is installed, so it imports only the standard library. It needs no root, and changes
nothing outside the checkout and its cache. A stamp file in `.venv` identifies the inputs, so it is quick when nothing has changed. All
messages go to standard error, so that `make demo ARGS="--output json"` prints only JSON on standard output.
"""

import argparse
import fcntl
import hashlib
import importlib.util
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections import Counter, deque
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
VENV = ROOT / ".venv"
LOCK = ROOT / "requirements.lock"
INPUT_FILES = (ROOT / "pyproject.toml", LOCK)
EXTRAS = "demo,test"
MIN_PYTHON = (3, 11)
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "quorate")
UV_VARIABLES = {"index-url": "UV_DEFAULT_INDEX", "cert": "SSL_CERT_FILE"}
"""pip's settings, and the variables that mean the same to uv."""

LOCK_HEADER = """\
# The versions that were tried together. `make install` uses them as constraints, so a name that another Python does not need is harmless.
# Made anew by: python3 tests/install/environment.py --renew-lock
"""
UNREACHABLE = re.compile(
    r"Failed to establish a new connection|Max retries exceeded|ConnectTimeout|ReadTimeout|Read timed out|NameResolutionError"
    r"|name resolution|ProxyError|Cannot connect to proxy|SSLError|SSLCertVerificationError|Connection refused|Network is unreachable"
    r"|Connection to \S+ timed out|Connection aborted|HTTP error \d+|\d{3} (?:Server|Client) Error"
)
"""Matches pip's messages about network failures, as opposed to a package that does not exist."""

REASON = re.compile(r"\[Errno -?\d+\] [\w ]+|\[SSL: \w+\]")
"""Matches the operating system's error within pip's message."""


class InstallError(Exception):
    """The environment cannot be created. The message tells the user what to do."""


def main() -> int:
    """Create or update the environment, and return the exit code."""
    parser = argparse.ArgumentParser(description="Make .venv with quorate and its test tools.")
    parser.add_argument("--renew-lock", action="store_true", help="choose the newest versions and write requirements.lock")
    arguments = parser.parse_args()
    try:
        _require_python()
        if arguments.renew_lock:
            renew_lock()
        with _install_lock():
            install(VENV)
    except InstallError as error:
        log(str(error))
        return 1
    except OSError as error:
        log(f"{error.filename or ROOT}: {error.strerror}")
        return 1
    except KeyboardInterrupt:
        log("interrupted; run it again to finish")
        return 130
    return 0


def log(sentence: str) -> None:
    """Print a progress message to standard error."""
    print(f"install: {sentence}", file=sys.stderr, flush=True)


def install(venv: Path) -> None:
    """Update the environment to match pyproject.toml and requirements.lock, unless it already does."""
    stamp = venv / "made-from"
    current_fingerprint = fingerprint()
    if is_current(venv):
        return
    if not os.access(venv if venv.exists() else ROOT, os.W_OK):
        raise InstallError(f"{venv} belongs to another user; make a clone of your own")
    began_s = time.monotonic()
    if not _is_usable(venv):
        _make_venv(venv)
    stamp.unlink(missing_ok=True)
    log(f"quorate, its demo's Postgres and its test tools ({_pinned_count()} packages, about 150 MB to fetch the first time)")
    _pip(venv, "install", "--no-compile", "--no-deps", "uv", constraints=LOCK)
    if not _install_with_uv(venv):
        log("uv cannot be used here; using pip, which is slower")
        _pip(venv, "install", "--no-compile", "--editable", f"{ROOT}[{EXTRAS}]", constraints=LOCK)  # Python compiles what it imports
    stamp.write_text(current_fingerprint, encoding="utf-8")
    log(f"ready in {time.monotonic() - began_s:.0f} s")


def is_current(venv: Path) -> bool:
    """Return whether the environment works and was built from the current pyproject.toml and requirements.lock."""
    stamp = venv / "made-from"
    return stamp.is_file() and stamp.read_text(encoding="utf-8") == fingerprint() and _is_usable(venv)


def fingerprint() -> str:
    """Return a hash of pyproject.toml, requirements.lock and the checkout's path. An editable install depends on that path."""
    digest = hashlib.sha256(str(ROOT).encode())
    for path in INPUT_FILES:
        digest.update(path.read_bytes())
    return digest.hexdigest()


def renew_lock() -> None:
    """Write the newest versions to requirements.lock. A library that no longer supports the oldest Python gets one line for each range."""
    with tempfile.TemporaryDirectory(prefix="q-lock-") as directory:
        venv = Path(directory) / "venv"
        _make_venv(venv)
        _pip(venv, "install", "uv", constraints=None)
        tools = Path(directory) / "tools.in"
        tools.write_text("setuptools\nuv\n", encoding="utf-8")
        command = [str(venv / "bin/uv"), "pip", "compile", "--quiet", "--universal", "--no-annotate", "--no-header"]
        command += [f"--python-version={MIN_PYTHON[0]}.{MIN_PYTHON[1]}", "--all-extras", "pyproject.toml", str(tools)]
        environment = (_uv_environment(venv) or {}) | os.environ
        result = subprocess.run(command, check=False, capture_output=True, text=True, env=environment, cwd=ROOT, timeout=600)
    if result.returncode != 0:
        raise InstallError(f"uv failed: {result.stderr.strip()}")
    lines = [line for line in result.stdout.splitlines() if "win32" not in line]
    line_counts = Counter(line.partition("==")[0] for line in lines)
    # pip evaluates a condition for the Python that runs it, also when it builds the Debian package for another one.
    pins = [line if line_counts[line.partition("==")[0]] > 1 else line.partition(" ;")[0] for line in lines]
    LOCK.write_text(LOCK_HEADER + "\n".join(pins) + "\n", encoding="utf-8")
    log(f"{LOCK.name} holds {len(pins)} versions")


def _require_python() -> None:
    version = sys.version.split()[0]
    if sys.version_info < MIN_PYTHON:
        raise InstallError(f"{sys.executable} is Python {version}; quorate needs 3.11 or newer: make PYTHON=/path/to/python3.11 …")
    missing = [name for name in ("venv", "ensurepip") if importlib.util.find_spec(name) is None]
    if missing:
        raise InstallError(f"{sys.executable} has no {' and no '.join(missing)}: on Debian, apt-get install python3-venv as root")


@contextmanager
def _install_lock() -> Iterator[None]:
    """Serialise concurrent installations. The second one waits for the first, and then finds nothing to do."""
    with INPUT_FILES[0].open("rb") as lock_file:
        try:
            fcntl.flock(lock_file, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            log("another installation is running here; waiting for it")
            fcntl.flock(lock_file, fcntl.LOCK_EX)
        yield


def _is_usable(venv: Path) -> bool:
    """Return whether the environment's Python runs, is new enough and has pip."""
    python = venv / "bin/python"
    probe = f"import sys, pip; sys.exit(sys.version_info < {MIN_PYTHON!r})"
    try:
        return subprocess.run([python, "-c", probe], check=False, capture_output=True, timeout=240).returncode == 0
    except OSError:
        return False


def _make_venv(venv: Path) -> None:
    log(f"{venv.name} with Python {sys.version.split()[0]} ({sys.executable})")
    try:
        shutil.rmtree(venv, ignore_errors=True)
        result = subprocess.run([sys.executable, "-m", "venv", venv], check=False, capture_output=True, text=True, timeout=300)
    except OSError as error:
        raise InstallError(f"{venv} cannot be made: {error.strerror}") from error
    if result.returncode != 0:
        output = (result.stdout + result.stderr).strip().splitlines() or ["no reason given"]
        raise InstallError(f"{venv} cannot be made: {output[-1].strip()}")


def _uv_environment(venv: Path) -> dict[str, str] | None:
    """Return pip's index settings as variables for uv, which ignores them. Return None if one has no equivalent."""
    command = [str(venv / "bin/python"), "-m", "pip", "config", "list"]
    pip_settings = subprocess.run(command, check=False, capture_output=True, text=True).stdout
    settings = dict(re.findall(r"^(?:global|install|:env:)\.([\w-]+)='(.*)'$", pip_settings, re.MULTILINE)[::-1])
    if settings.keys() & {"no-index", "extra-index-url", "proxy"}:
        return None
    return {"UV_CACHE_DIR": str(CACHE / "uv")} | {variable: settings[name] for name, variable in UV_VARIABLES.items() if name in settings}


def _install_with_uv(venv: Path) -> bool:
    """Install with uv, which downloads in parallel, and return whether that worked."""
    if (environment := _uv_environment(venv)) is None:
        return False
    command = [str(venv / "bin/uv"), "pip", "install", "--quiet", f"--python={venv}/bin/python", "--editable", f".[{EXTRAS}]"]
    command += ["--constraints", LOCK.name, "--build-constraints", LOCK.name]
    return subprocess.run(command, check=False, stdout=sys.stderr, env=environment | os.environ, cwd=ROOT).returncode == 0


def _pip(venv: Path, *arguments: str, constraints: Path | None) -> None:
    """Run pip, and report its progress every two seconds. Raise InstallError with a one-line cause if it fails."""
    environment = os.environ | {"PIP_DISABLE_PIP_VERSION_CHECK": "1", "PIP_NO_INPUT": "1"}
    environment.setdefault("PIP_RETRIES", "2")
    environment.setdefault("PIP_CACHE_DIR", str(CACHE / "pip"))
    if constraints is not None:
        environment["PIP_CONSTRAINT"] = constraints.as_uri()  # unlike -c, it applies to build dependencies too; pip splits it at spaces
    command = [str(venv / "bin/python"), "-m", "pip", *arguments, "--progress-bar", "off"]
    output: deque[str] = deque(maxlen=200)
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, env=environment, cwd=ROOT) as pip:
        assert pip.stdout is not None
        _report_progress(pip.stdout, output)
    if pip.returncode != 0:
        raise InstallError(_describe_failure(output))


def _report_progress(lines: Iterator[str], output: deque[str]) -> None:
    shown_s = time.monotonic()
    package_count = 0
    for line in lines:
        output.append(line.strip())
        tokens = line.split()
        package_count += tokens[:1] == ["Collecting"]
        if tokens[:2] == ["Installing", "collected"] and package_count:
            log(f"unpacking {package_count} packages")
        elif tokens[:1] in (["Collecting"], ["Downloading"]) and time.monotonic() - shown_s > 2:
            shown_s = time.monotonic()
            log(f"{tokens[0].lower()} {tokens[1]} ({package_count} found so far)")


def _describe_failure(output: deque[str]) -> str:
    """Summarise why pip failed, from its output."""
    unreachable = [line for line in output if UNREACHABLE.search(line)]
    if unreachable:
        reason = REASON.search(unreachable[-1]) or UNREACHABLE.search(unreachable[-1])
        detail = reason.group() if reason else unreachable[-1]
        return f"the package index cannot be reached; check the network or pip's own settings. pip said: {detail}"
    errors = [line for line in output if line.lower().startswith("error:")] or list(output)[-1:]
    return f"pip failed: {' '.join(errors)[:600]}"


def _pinned_count() -> int:
    return sum("==" in line for line in LOCK.read_text(encoding="utf-8").splitlines())


if __name__ == "__main__":
    sys.exit(main())
