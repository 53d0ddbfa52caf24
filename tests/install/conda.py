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
    folder = cache_bin().parent / name
    half = folder.with_name(f".{name}.{os.getpid()}")
    try:
        channel = ("--override-channels", "--channel", "conda-forge")
        own = cache_bin().parent / "micromamba"
        settings = {"MAMBA_ROOT_PREFIX": str(own), "CONDA_PKGS_DIRS": str(own / "pkgs"), "XDG_CACHE_HOME": str(own)}
        settings["MAMBA_REGISTER_ENVS"] = "false"  # it would list the directory in ~/.conda
        command = ("micromamba", "create", "--yes", "--prefix", str(half), *channel, *(packages or (name,)))
        run(*command, environment=settings, error_mark="error")
        shutil.rmtree(folder, ignore_errors=True)
        half.rename(folder)
    finally:
        shutil.rmtree(half, ignore_errors=True)
    link_into_cache(folder / "bin" / name)
