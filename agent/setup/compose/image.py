"""Packs this installation of quorate as a build context, so that Compose can build the image without the repository."""

from __future__ import annotations

import gzip
import hashlib
import io
import tarfile
from collections.abc import Iterator
from dataclasses import dataclass
from functools import cache
from pathlib import Path

import agent
from agent.setup.own_files import MARKER
from agent.toolkit import shipped

ARCHIVE = "source.tar.gz"
PACKAGES = ("agent", "checks", "actions")
_COPY_INSTRUCTION = "COPY . /source\n"
_PROXY_STAGES = """
# The proxy runs in the Postgres image, so that `docker compose exec` finds psql there.
FROM ${HAPROXY_IMAGE} AS haproxy
USER root
COPY --from=build /opt/quorate/bin/quorate-bundle /
RUN sh /quorate-bundle program "$(command -v haproxy)" /opt/quorate/haproxy

FROM quorate
COPY --from=haproxy /opt/quorate/haproxy /opt/quorate/haproxy
"""


@dataclass(frozen=True, slots=True)
class BuildContext:
    """The two files from which the image is built."""

    dockerfile: str
    archive: bytes

    @property
    def version(self) -> str:
        """It changes with the content, so that Compose builds the image again after an upgrade."""
        return f"{agent.__version__}-{hashlib.sha256(self.dockerfile.encode() + self.archive).hexdigest()[:8]}"


@cache
def build_context(*, has_proxy: bool) -> BuildContext:
    """Return the build context. The same files always give the same archive."""
    dockerfile = (shipped.directory() / "Dockerfile").read_text()
    assert _COPY_INSTRUCTION in dockerfile
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as archive:
        for name, file in sorted(_source_files()):
            content = file.read_bytes()
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            entry.mtime = 1_000_000_000  # a wheel cannot hold a time before 1980
            archive.addfile(entry, io.BytesIO(content))
    dockerfile = dockerfile.replace(_COPY_INSTRUCTION, f"ADD {ARCHIVE} /source\n")
    if has_proxy:
        dockerfile = f"ARG HAPROXY_IMAGE\n{dockerfile}{_PROXY_STAGES}"
    return BuildContext(f"{MARKER}.\n{dockerfile}", gzip.compress(buffer.getvalue(), compresslevel=6, mtime=0))


def _source_files() -> Iterator[tuple[str, Path]]:
    root = Path(agent.__file__).parents[1]
    for file in (file for package in PACKAGES for file in (root / package).rglob("*") if file.is_file()):
        name = file.relative_to(root)
        if "__pycache__" not in name.parts and not name.is_relative_to("agent/shipped"):
            yield str(name), file
    for path in shipped.installed_paths(shipped.directory()):
        yield str(path), shipped.directory() / path
