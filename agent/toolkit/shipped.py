"""The units, rules, dashboards and examples that are installed with quorate. setup.py runs this file, so it imports only pathlib."""

from __future__ import annotations

from pathlib import Path, PurePosixPath

_CONFIG_ENTRIES = (
    "ansible",
    "catalog",
    "compose",
    "consul",
    "etcd",
    "examples",
    "kubernetes",
    "logrotate",
    "quorate.yaml",
    "schema.json",
    "systemd",
)
_SHIPPED_PATHS = ("alerts", "grafana", *(f"config/{name}" for name in _CONFIG_ENTRIES))
_IMAGE_PATHS = ("Dockerfile", "LICENSE", "README.md", "config/container", "pyproject.toml", "requirements.lock", "setup.py")
"""What else is needed to build the container image from an installation."""


def directory() -> Path:
    """Return the directory of the shipped files: agent/shipped in an installed wheel, otherwise the repository."""
    package = Path(__file__).parents[1]
    return package / "shipped" if (package / "shipped").is_dir() else package.parent


def installed_paths(root: Path) -> list[PurePosixPath]:
    """Return the relative paths of all files in agent/shipped."""
    return paths_below(root, (*_SHIPPED_PATHS, *_IMAGE_PATHS))


def paths_below(root: Path, entries: tuple[str, ...] = _SHIPPED_PATHS) -> list[PurePosixPath]:
    """Return the sorted relative paths of the files that `quorate files` offers, without the tests of the alerting rules."""
    files = (path for entry in entries for path in (root / entry, *(root / entry).rglob("*")) if path.is_file())
    relative = (PurePosixPath(path.relative_to(root)) for path in files)
    return sorted(path for path in relative if not {"tests", "__pycache__"} & set(path.parts))
