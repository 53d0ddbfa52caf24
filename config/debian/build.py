"""`make package`: builds a Debian package that contains Python and all libraries, and so installs without a package index.

/opt/quorate is conda-forge's CPython, which also runs from another directory. It uses the host's C library, and therefore resolves names as
the host does. Its OpenSSL reads the host's configuration and trusted certificates.
"""

import argparse
import asyncio
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import rattler

from agent import __version__
from agent.cli.commands.completion_command import Shell, completion_script
from config.debian.pages import manual

ROOT = Path(__file__).resolve().parents[2]
SOURCES = frozenset({"agent", "checks", "actions", "alerts", "grafana", "config", "pyproject.toml", "setup.py", "README.md", "LICENSE"})
PYTHON = (ROOT / ".python-version").read_text().strip()
GLIBC = "2.36"
"""That of Debian 12."""
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "quorate/package")
DOWNLOAD_TIMEOUT_S = 900
UNUSED = (
    *("conda-meta", "etc", "include", "*-conda-linux-gnu", "ssl/*", "share/info", "share/man", "share/python_compiler_compat"),
    *("lib/*.a", "lib/*.sh", "lib/cmake", "lib/pkgconfig", "lib/sqlite*", "lib/tdbc*", "lib/thread*", "lib/*tcl*", "lib/tk*", "lib/libtk*"),
    *(f"lib/python{PYTHON}/{name}" for name in ("config-*", "idlelib", "tkinter", "turtle*", "lib-dynload/_t[ek]*", "**/__pycache__")),
    *("share/zoneinfo", "*/terminfo", "share/tabset", "CACHEDIR.TAG", "lib/*/site-packages/bin", "lib/*/site-packages/.lock"),
)
"""What only a compiler or a desktop needs, and what the host has."""
HOST_FILES = {
    "ssl/cert.pem": "/etc/ssl/certs/ca-certificates.crt",
    "ssl/certs": "/etc/ssl/certs",
    "ssl/openssl.cnf": "/etc/ssl/openssl.cnf",
}
EXTRAS = "net,dns,grpc,route53,aws,hetzner,notify"
MACHINES = {"amd64": ("x86_64", "linux-64"), "arm64": ("aarch64", "linux-aarch64")}
"""The names of each architecture in wheels and at conda-forge."""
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
    parser.add_argument("--architecture", choices=MACHINES, default=_run("dpkg", "--print-architecture").strip())
    parser.add_argument("--compression", choices=("xz", "gzip", "none"), default="xz")
    args = parser.parse_args()
    args.output.mkdir(parents=True, exist_ok=True)
    package = args.output / f"quorate_{__version__}_{args.architecture}.deb"
    with tempfile.TemporaryDirectory(prefix="quorate-package-") as name:
        tree = Path(name) / "tree"
        machine, subdir = MACHINES[args.architecture]
        asyncio.run(_install_python(tree / "opt/quorate", rattler.Subdir(subdir)))
        _install_quorate(tree / "opt/quorate", Path(name), machine)
        _adapt(tree / "opt/quorate")
        _install_system_files(tree)
        _write_control(tree, args.architecture)
        for path in (tree, *tree.rglob("*")):  # whatever the builder's umask is
            if not path.is_symlink():
                path.chmod(0o755 if path.is_dir() or path.stat().st_mode & 0o100 else 0o644)
        _run("dpkg-deb", "--root-owner-group", f"-Z{args.compression}", "-z3", "--build", str(tree), str(package))
    sys.stdout.write(f"{package}: {package.stat().st_size >> 20} MB\n")
    return 0


async def _install_python(prefix: Path, subdir: rattler.Subdir) -> None:
    """Install the latest release of the Python version that runs on the oldest supported Debian."""
    system = [
        rattler.GenericVirtualPackage(rattler.PackageName(name), rattler.Version(version), rattler.BuildString("0"))
        for name, version in (("__glibc", GLIBC), ("__linux", "6.1"), ("__unix", "0"))
    ]
    async with asyncio.timeout(DOWNLOAD_TIMEOUT_S):
        specs = (f"python {PYTHON}.* *_cp{PYTHON.replace('.', '')}", "pip")
        gateway = rattler.Gateway(CACHE / "index")
        records = await rattler.solve(["conda-forge"], specs, gateway, [subdir, "noarch"], virtual_packages=system)
        await rattler.install(records, prefix, CACHE, platform=subdir, show_progress=False, alternative_target_prefix="/opt/quorate")


def _install_quorate(prefix: Path, scratch: Path, machine: str) -> None:
    """Install quorate and its libraries from wheels only, so that nothing is compiled and the builder's architecture does not matter."""
    source = scratch / "source"  # setuptools writes into the source tree
    shutil.copytree(
        ROOT, source, ignore=lambda directory, names: [name for name in names if Path(directory) == ROOT and name not in SOURCES]
    )
    target = (f"--target={prefix}/lib/python{PYTHON}/site-packages", f"--python-platform={machine}-manylinux_{GLIBC.replace('.', '_')}")
    options = ("--only-binary=:all:", "--no-binary=quorate", "--link-mode=copy", f"--constraints={ROOT}/requirements.lock")
    _run(sys.executable, "-m", "uv", "pip", "install", *target, *options, f"quorate[{EXTRAS}] @ {source.as_uri()}")
    next(prefix.glob("lib/*/site-packages/quorate-*/direct_url.json")).unlink()  # it names the builder's directory
    _write(prefix / "bin/quorate", LAUNCHER)
    (prefix / "bin/quorate").chmod(0o755)


def _adapt(prefix: Path) -> None:
    """Keep the licences of what came with Python, delete what quorate does not need, and refer to the host's files."""
    for record in map(rattler.PrefixRecord.from_path, prefix.glob("conda-meta/*.json")):
        if (licences := Path(record.extracted_package_dir or "", "info/licenses")).is_dir():
            shutil.copytree(licences, prefix / "share/licenses" / record.name.normalized, dirs_exist_ok=True)
    programs = {"quorate", "pip", "python", "python3", f"python{PYTHON}"}
    unused = [path for pattern in UNUSED for path in prefix.glob(pattern)]
    _run("rm", "-rf", *map(str, (*unused, *(path for path in prefix.glob("bin/*") if path.name not in programs))))
    for name, target in HOST_FILES.items():
        (prefix / name).symlink_to(target)
    for file in prefix.glob("lib/*/_sysconfigdata*.py"):  # not a link, because the Ansible role tests a package before it installs it
        _write(file, file.read_text().replace("/opt/quorate/share/zoneinfo", "/usr/share/zoneinfo"))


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


def _write_control(tree: Path, architecture: str) -> None:
    control = tree / "DEBIAN"
    control.mkdir()
    size_kb = sum(path.lstat().st_size for path in tree.rglob("*")) >> 10
    fields = {"VERSION": __version__, "ARCHITECTURE": architecture, "GLIBC": GLIBC, "SIZE": str(size_kb)}
    text = (ROOT / "config/debian/control").read_text()
    for name, value in fields.items():
        text = text.replace(f"@{name}@", value)
    _write(control / "control", text)
    _write(control / "conffiles", "".join(f"/{path}\n" for path in CONFFILES))
    for name in SCRIPTS:
        _write(control / name, (ROOT / "config/debian" / name).read_text())
        (control / name).chmod(0o755)


def _write(path: Path, text: str) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    path.unlink(missing_ok=True)  # it may be a hard link into the cache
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
