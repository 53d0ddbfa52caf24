"""Installs programs from conda-forge, each with its libraries in its own directory in the cache. Standard library only."""

from __future__ import annotations

import os
import shutil
from pathlib import Path

from tests.install.parts import CannotObtain, cache_bin, link_into_cache, run


def install_program(name: str, *packages: str) -> None:
    """Install packages from conda-forge into the cache, and link the program `name` into the cache's `bin`.

    Without `packages`, the package `name` is installed. This needs micromamba.
    """
    directory = cache_bin().parent / name
    install_environment(directory, *(packages or (name,)))
    link_into_cache(directory / "bin" / name)


def install_environment(directory: Path, *arguments: str) -> None:
    """Install packages into this directory. `arguments` are their specifications, and further options of `micromamba create`."""
    if shutil.which("micromamba") is None:
        raise CannotObtain("there is no micromamba")
    directory.parent.mkdir(parents=True, exist_ok=True)
    partial = directory.with_name(f".{directory.name}.{os.getpid()}")
    try:
        channel = ("--override-channels", "--channel", "conda-forge")
        mamba_root = cache_bin().parent / "micromamba"
        settings = {"MAMBA_ROOT_PREFIX": str(mamba_root), "CONDA_PKGS_DIRS": str(mamba_root / "pkgs"), "XDG_CACHE_HOME": str(mamba_root)}
        settings["MAMBA_REGISTER_ENVS"] = "false"  # it would list the directory in ~/.conda
        command = ("micromamba", "create", "--yes", "--prefix", str(partial), *channel, *arguments)
        run(*command, environment=settings, error_prefix="error")
        shutil.rmtree(directory, ignore_errors=True)
        partial.rename(directory)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
