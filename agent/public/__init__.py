"""The names that users' programs may rely on. This directory is installed as the package `quorate`."""

lazy from agent import __version__  # `python -m quorate` must first remove the working directory from the path

__all__ = ["__version__"]
