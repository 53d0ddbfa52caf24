"""The units, rules, dashboards and examples that are installed with quorate. setup.py runs this file, so it imports only pathlib."""

from __future__ import annotations

from pathlib import Path, PurePosixPath

_CONFIG_ENTRIES = ("catalog", "compose", "consul", "examples", "kubernetes", "logrotate", "quorate.yaml", "schema.json", "systemd")
_SHIPPED_PATHS = ("alerts", "grafana", *(f"config/{name}" for name in _CONFIG_ENTRIES))


def directory() -> Path:
    """Return the directory of the shipped files: agent/shipped in an installed wheel, otherwise the repository."""
    package = Path(__file__).parents[1]
    return package / "shipped" if (package / "shipped").is_dir() else package.parent


def paths_below(root: Path) -> list[PurePosixPath]:
    """Return the sorted relative paths of all shipped files, without the tests of the alerting rules."""
    files = (path for shipped_path in _SHIPPED_PATHS for path in (root / shipped_path, *(root / shipped_path).rglob("*")) if path.is_file())
    relative = (PurePosixPath(path.relative_to(root)) for path in files)
    return sorted(path for path in relative if not {"tests", "__pycache__"} & set(path.parts))
