"""Installs programs from conda-forge, each with its libraries in its own directory in the cache. Standard library only."""

from __future__ import annotations

import os
import shutil

from tests.install.parts import CannotObtain, cache_bin, link_into_cache, run


def install_program(name: str, *packages: str) -> None:
    """Install packages from conda-forge into the cache, and link the program `name` into the cache's `bin`.

    Without `packages`, the package `name` is installed. This needs micromamba.
    """
    if shutil.which("micromamba") is None:
        raise CannotObtain("there is no micromamba")
    directory = cache_bin().parent / name
    partial = directory.with_name(f".{name}.{os.getpid()}")
    try:
        channel = ("--override-channels", "--channel", "conda-forge")
        mamba_root = cache_bin().parent / "micromamba"
        settings = {"MAMBA_ROOT_PREFIX": str(mamba_root), "CONDA_PKGS_DIRS": str(mamba_root / "pkgs"), "XDG_CACHE_HOME": str(mamba_root)}
        settings["MAMBA_REGISTER_ENVS"] = "false"  # it would list the directory in ~/.conda
        command = ("micromamba", "create", "--yes", "--prefix", str(partial), *channel, *(packages or (name,)))
        run(*command, environment=settings, error_prefix="error")
        shutil.rmtree(directory, ignore_errors=True)
        partial.rename(directory)
    finally:
        shutil.rmtree(partial, ignore_errors=True)
    link_into_cache(directory / "bin" / name)
