"""Finds an existing cluster near a data directory that has none, as after a wrong `data_dir` or mount. Everything here blocks."""

from __future__ import annotations

import os
from collections.abc import Collection, Iterator
from pathlib import Path

from actions.base import ActionError

IMAGE_LAYOUTS = ("data", "pgdata", "data/pgdata", "pgroot/data", "[0-9]*/docker")
"""Where common container images keep the cluster, below their volume."""
ANY_LAYOUT = ("*", "*/*")


def is_cluster(directory: Path) -> bool:
    """Return whether a directory is a data directory. PG_VERSION is not enough, because each database's directory has one too."""
    return os.access(directory / "PG_VERSION", os.F_OK) and os.access(directory / "global", os.F_OK)


def refuse_nested_cluster(data_dir: Path) -> None:
    """Raise ActionError if the cluster is below `data_dir`, where a base backup would delete it."""
    if not is_cluster(data_dir):
        for cluster in _clusters_below(data_dir, ANY_LAYOUT):
            raise _existing_cluster_error(cluster, data_dir)


def refuse_nearby_cluster(data_dir: Path, configured: Collection[Path]) -> None:
    """Raise ActionError if a Postgres cluster exists in a subdirectory, a parent or a sibling directory of `data_dir`.

    A cluster in a sibling directory is allowed if it is listed in `configured`.
    """
    refuse_nested_cluster(data_dir)
    for cluster in filter(is_cluster, data_dir.parents):
        raise _existing_cluster_error(cluster, data_dir)
    volume = data_dir.parent
    is_volume = volume != volume.parent and volume.is_mount()
    for cluster in _clusters_below(volume, ANY_LAYOUT if is_volume else IMAGE_LAYOUTS):
        is_kept_copy = any(cluster.name.startswith(f"{path.name}.") for path in configured)
        if cluster not in configured and not is_kept_copy:
            raise _existing_cluster_error(cluster, data_dir)


def _clusters_below(directory: Path, patterns: Collection[str]) -> Iterator[Path]:
    """Yield the clusters that match the patterns, except those in quorate's staging directories."""
    for pattern in patterns:
        for cluster in sorted(directory.glob(pattern)):
            if "quorate" not in str(cluster.relative_to(directory)) and is_cluster(cluster):
                yield cluster


def _existing_cluster_error(cluster: Path, data_dir: Path) -> ActionError:
    return ActionError(
        f"{cluster} already contains a PostgreSQL cluster. To use it, stop its server and move its files into {data_dir} (see "
        "docs/compose.md#use-an-existing-database). To start without it, move it elsewhere or choose another data_dir"
    )
