"""Parts from conda-forge: a program with the libraries it needs, in a folder of its own in the cache. Only the standard library."""

from __future__ import annotations

import os
import shutil

from tests.install.parts import CannotObtain, cache_bin, link_into_cache, run


def install_program(name: str, *packages: str) -> None:
    """Put conda-forge's packages (that of this name, if none are named) into the cache, and a link to the program beside the others.

    Needs micromamba.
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
