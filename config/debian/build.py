"""`make package`: builds a Debian package that contains all dependencies except Python, and so installs without a package index.

/opt/quorate is a virtual environment with one library directory per supported Python version. The host's python3 uses the matching one, so
a single package fits several Debian and Ubuntu releases and survives an upgrade between them.
"""

import argparse
import hashlib
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

from agent import __version__
from agent.cli.commands.completion_command import Shell, completion_script
from config.debian.pages import manual

ROOT = Path(__file__).resolve().parents[2]
SOURCES = frozenset({"agent", "checks", "actions", "alerts", "grafana", "config", "pyproject.toml", "setup.py", "README.md", "LICENSE"})
PYTHONS = ("3.11", "3.12", "3.13")
"""The Python versions of Debian 12, Ubuntu 24.04 and Debian 13."""
EXTRAS = "net,dns,route53,aws,hetzner,notify"
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
GLIBCS = ("2_34", "2_28", "2_17")
SCRIPTS = ("postinst", "prerm", "postrm")
CONFFILES = {
    "etc/logrotate.d/quorate": "config/logrotate/quorate",
    "etc/dpkg/dpkg.cfg.d/quorate": "config/debian/dpkg.cfg",
    "etc/needrestart/conf.d/quorate.conf": "config/debian/needrestart.conf",
}
LAUNCHER = """#!/opt/quorate/bin/python3
import sys

from agent.__main__ import main

sys.exit(main())
"""


def main() -> int:
    """Build the package and print its path."""
    parser = argparse.ArgumentParser(prog="make package", description=(__doc__ or "").splitlines()[0])
    parser.add_argument("--output", type=Path, default=ROOT / "build")
    parser.add_argument("--pythons", default=" ".join(PYTHONS), help="Python versions, separated by spaces")
    parser.add_argument("--architecture", choices=MACHINES, default=_run("dpkg", "--print-architecture").strip())
    parser.add_argument("--compression", choices=("xz", "gzip", "none"), default="xz")
    args = parser.parse_args()
    pythons = tuple(args.pythons.split())
    args.output.mkdir(parents=True, exist_ok=True)
    package = args.output / f"quorate_{__version__}_{args.architecture}.deb"
    with tempfile.TemporaryDirectory(prefix="quorate-package-") as name:
        tree = Path(name) / "tree"
        _build_venv(tree / "opt/quorate", Path(name), pythons, MACHINES[args.architecture])
        _install_system_files(tree)
        _write_control(tree, pythons, args.architecture)
        for path in (tree, *tree.rglob("*")):  # whatever the builder's umask is
            if not path.is_symlink():
                path.chmod(0o755 if path.is_dir() or path.stat().st_mode & 0o100 else 0o644)
        _run("dpkg-deb", "--root-owner-group", f"-Z{args.compression}", "-z3", "--build", str(tree), str(package))
    sys.stdout.write(f"{package}: {package.stat().st_size >> 20} MB, for Python {', '.join(pythons)}\n")
    return 0


def _build_venv(venv: Path, scratch: Path, pythons: tuple[str, ...], machine: str) -> None:
    """Install quorate and its libraries from wheels only, so that nothing is compiled and the target Python versions are not needed."""
    wheels = scratch / "wheels"
    pip = (sys.executable, "-m", "pip", "--disable-pip-version-check", "-q")
    source = scratch / "source"  # setuptools writes into the source tree
    shutil.copytree(
        ROOT, source, ignore=lambda directory, names: [name for name in names if Path(directory) == ROOT and name not in SOURCES]
    )
    _run(*pip, "wheel", "--no-deps", "-w", str(wheels), str(source))
    wheel = next(wheels.glob("quorate-*.whl"))
    platforms = [f"--platform=manylinux_{glibc}_{machine}" for glibc in GLIBCS] + [f"--platform=manylinux2014_{machine}"]
    for python in pythons:
        target = venv / f"lib/python{python}/site-packages"
        compatibility_args = (*platforms, f"--python-version={python}", "--implementation=cp", "--only-binary=:all:")
        constraint_args = ("--constraint", str(ROOT / "requirements.lock"))
        _run(
            *pip,
            "install",
            *compatibility_args,
            *constraint_args,
            "--no-compile",
            "--target",
            str(target),
            f"quorate[{EXTRAS}] @ {wheel.as_uri()}",
            "async-timeout",  # redis needs it on Debian 12's Python 3.11.2, but pip evaluates that condition for the builder's Python
        )
        shutil.rmtree(target / "bin", ignore_errors=True)  # these scripts name the builder's Python in their shebang line
    _hardlink_duplicates(venv / "lib")
    (venv / "bin").mkdir()
    (venv / "bin/python3").symlink_to("/usr/bin/python3")
    (venv / "bin/quorate").write_text(LAUNCHER)
    (venv / "bin/quorate").chmod(0o755)
    (venv / "pyvenv.cfg").write_text("home = /usr/bin\ninclude-system-site-packages = false\n")


def _hardlink_duplicates(libraries: Path) -> None:
    """Replace identical files with hard links, because most files are the same for every Python version."""
    seen: dict[bytes, Path] = {}
    for path in sorted(libraries.rglob("*")):
        if path.is_file():
            first = seen.setdefault(hashlib.sha256(path.read_bytes()).digest(), path)
            if first != path:
                path.unlink()
                path.hardlink_to(first)


def _install_system_files(tree: Path) -> None:
    """Add the files outside /opt/quorate: systemd units, the configuration of other tools, bash completion and documentation."""
    program = tree / "usr/bin/quorate"
    program.parent.mkdir(parents=True)
    program.symlink_to("/opt/quorate/bin/quorate")
    shutil.copytree(ROOT / "config/systemd", tree / "lib/systemd/system")
    for path, source in CONFFILES.items():
        _write(tree / path, (ROOT / source).read_text())
    hook = tree / "usr/lib/quorate/adopt-servers"
    _write(hook, (ROOT / "config/debian/adopt-servers").read_text())
    hook.chmod(0o755)
    _write(tree / "usr/share/bash-completion/completions/quorate", completion_script(Shell.BASH))
    _write(tree / "usr/share/man/man1/quorate.1", manual(__version__))
    documents = tree / "usr/share/doc/quorate"
    for name in ("README.md", "CHANGELOG.md"):
        _write(documents / name, (ROOT / name).read_text())
    _write(documents / "copyright", (ROOT / "LICENSE").read_text())
    for name in ("docs", "alerts", "grafana", "config/ansible", "config/examples", "config/catalog", "config/consul", "config/kubernetes"):
        shutil.copytree(ROOT / name, documents / name)


def _write_control(tree: Path, pythons: tuple[str, ...], architecture: str) -> None:
    control = tree / "DEBIAN"
    control.mkdir()
    major, minor = max(tuple(map(int, python.split("."))) for python in pythons)
    size_kb = sum({path.lstat().st_ino: path.lstat().st_size for path in tree.rglob("*")}.values()) >> 10
    fields = {
        "VERSION": __version__,
        "ARCHITECTURE": architecture,
        "SIZE": str(size_kb),
        "OLDEST": min(pythons, key=lambda python: tuple(map(int, python.split(".")))),
        "BEYOND": f"{major}.{minor + 1}",
    }
    text = (ROOT / "config/debian/control").read_text()
    for name, value in fields.items():
        text = text.replace(f"@{name}@", value)
    _write(control / "control", text)
    _write(control / "conffiles", "".join(f"/{path}\n" for path in CONFFILES))
    _write(control / "triggers", "interest-noawait /usr/bin/python3\n")
    for name in SCRIPTS:
        _write(control / name, (ROOT / "config/debian" / name).read_text())
        (control / name).chmod(0o755)


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(text)


def _run(*command: str) -> str:
    """Run a command and return its standard output. If it fails, exit with its error output."""
    try:
        completed = subprocess.run(command, check=False, capture_output=True, text=True, env=os.environ | {"LC_ALL": "C"})
    except FileNotFoundError:
        sys.exit(f"package: {command[0]} not found; build the package on Debian or Ubuntu")
    if completed.returncode != 0:
        sys.exit(f"package: {command[0]} {command[-1]} failed:\n{completed.stderr or completed.stdout}")
    return completed.stdout


if __name__ == "__main__":
    sys.exit(main())
