"""Fetches the client libraries of tests/lab/libraries from PyPI, npm, Maven Central and Go's module proxy. Standard library only."""

import hashlib
import shutil
import sys
from pathlib import Path

from tests.install.golang import build_module
from tests.install.parts import LogFunction, cache_bin, run

APPS = Path(__file__).resolve().parents[1] / "lab" / "libraries" / "apps"
INPUTS = ("requirements.txt", "package.json", "pom.xml", "go.mod", "go.sum", "main.go")
_DIGEST = hashlib.sha256(b"".join((APPS / name).read_bytes() for name in INPUTS) + sys.implementation.cache_tag.encode()).hexdigest()
DIRECTORY = cache_bin().parent / f"client-libraries-{_DIGEST[:12]}"


def obtain(log: LogFunction) -> None:
    """Fill DIRECTORY with `python`, `node_modules`, `jars` and the program `go-redis-app`."""
    partial = DIRECTORY.with_name(f".{DIRECTORY.name}")
    shutil.rmtree(partial, ignore_errors=True)
    partial.mkdir(parents=True)
    for name in INPUTS:
        shutil.copyfile(APPS / name, partial / name)
    run(
        sys.executable,
        "-m",
        "pip",
        "install",
        "--quiet",
        "--target=python",
        "-r",
        "requirements.txt",
        directory=partial,
        error_prefix="ERROR:",
    )
    run("npm", "install", "--ignore-scripts", "--no-audit", "--cache=.npm", directory=partial, error_prefix="npm error")
    maven = ("mvn", "--quiet", "--batch-mode", "-Dmaven.repo.local=.m2", "-DoutputDirectory=jars")
    run(*maven, "org.apache.maven.plugins:maven-dependency-plugin:3.11.0:copy-dependencies", directory=partial, error_prefix="[ERROR]")
    build_module(APPS, partial / "go-redis-app", log)
    for cache in (".npm", ".m2"):
        shutil.rmtree(partial / cache)
    partial.rename(DIRECTORY)
