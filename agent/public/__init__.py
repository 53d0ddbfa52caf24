"""The names that users' programs may rely on. This directory is installed as the package `quorate`."""

from agent import __version__

__all__ = ["__version__"]
