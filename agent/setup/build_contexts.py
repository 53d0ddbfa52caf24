"""Finds the Docker build contexts that contain a directory, and the files that say what each of them leaves out."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

_SIGNS_OF_A_CONTEXT = ("Dockerfile*", "*.Dockerfile", "Containerfile*", "*.dockerignore", ".containerignore")


@dataclass(frozen=True, slots=True)
class Build:
    """A build context, and a Dockerfile that is built in it."""

    context: Path
    dockerfile: Path


def ignore_files(directory: Path, builds: Iterable[Build]) -> Iterator[tuple[Path, Path]]:
    """Yield each context that contains the directory, with each of its ignore files. `builds` are those that a Compose file declares.

    A Dockerfile's own ignore file and Podman's replace .dockerignore, so they are yielded only if they exist.
    """
    for build in (*builds, *_undeclared_builds(directory)):
        context = build.context.resolve()
        if directory.resolve().is_relative_to(context):
            own = build.dockerfile.with_name(f"{build.dockerfile.name}.dockerignore")
            others = (own, context / ".containerignore", *sorted(context.glob("?*.dockerignore")))
            yield from ((context, file) for file in (context / ".dockerignore", *filter(Path.is_file, others)))


def _undeclared_builds(directory: Path) -> Iterator[Build]:
    """Yield the directories in which the user may run `docker build .`, up to the root of the repository or else the working directory."""
    directory = directory.resolve()
    enclosing = (directory, *directory.parents)
    top = next((path for path in enclosing if (path / ".git").exists()), Path.cwd())
    for path in enclosing:
        if (path == directory or path.is_relative_to(top)) and any(any(path.glob(pattern)) for pattern in _SIGNS_OF_A_CONTEXT):
            yield Build(path, path / "Dockerfile")
