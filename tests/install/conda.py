"""Installs programs from conda-forge, each with its libraries in its own directory in the cache. Standard library only."""

import os
import shutil
from pathlib import Path

from tests.install.parts import CannotObtain, cache_bin, link_into_cache, program_directory, run


def install_program(name: str, *packages: str) -> None:
    """Install packages from conda-forge into the cache, and link the program `name` into the cache's `bin`.

    Without `packages`, the package `name` is installed. This needs micromamba.
    """
    directory = cache_bin().parent / name
    install_environment(directory, *(packages or (name,)))
    link_into_cache(directory / "bin" / name)


def install_environment(directory: Path, *packages: str) -> None:
    """Install packages into a directory of the cache, which exists only once it is complete."""
    directory.parent.mkdir(parents=True, exist_ok=True)
    partial = directory.with_name(f".{directory.name}.{os.getpid()}")
    try:
        _create(partial, *packages)
        shutil.rmtree(directory, ignore_errors=True)
        partial.rename(directory)
    finally:
        shutil.rmtree(partial, ignore_errors=True)


def install_for_all_users(package: str) -> Path:
    """Install a package that has been fetched before into a temporary directory, and return that. Postgres cannot be moved or copied."""
    directory = program_directory() / "environment"
    _create(directory, "--offline", package)
    return directory


def _create(directory: Path, *arguments: str) -> None:
    if shutil.which("micromamba") is None:
        raise CannotObtain("there is no micromamba")
    mamba_root = cache_bin().parent / "micromamba"
    settings = {"MAMBA_ROOT_PREFIX": str(mamba_root), "CONDA_PKGS_DIRS": str(mamba_root / "pkgs"), "XDG_CACHE_HOME": str(mamba_root)}
    settings["MAMBA_REGISTER_ENVS"] = "false"  # it would list the directory in ~/.conda
    command = ("micromamba", "create", "--yes", "--prefix", str(directory), "--override-channels", "--channel", "conda-forge", *arguments)
    run(*command, environment=settings, error_prefix="error")
