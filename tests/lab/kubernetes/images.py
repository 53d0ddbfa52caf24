"""Builds the images of the manifests without a registry or Docker, and keeps them in a containerd root in the cache.

The quorate image comes from the Dockerfile's own steps, run in a chroot. Debian's programs replace the public images, under their
names, so the manifests are applied unchanged. A layer is rebuilt only when its inputs change. After a change to the source, that is the
last one, which has quorate without its libraries.

The substitutes differ as those of tests/lab/installation/containers/Dockerfile do: postgres:17-bookworm is Postgres 15, and haproxy:3.0 is
the machine's HAProxy. All have a shell and Debian's tools, which etcd's real image lacks (etcd-io/etcd, Dockerfile). None declares a
volume, a working directory or, apart from pause and quorate, a user or an entry point.
"""

import fcntl
import hashlib
import json
import re
import shutil
import tarfile
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

from tests.install.parts import cache_bin
from tests.lab.installation.containers.host import EXCLUDED_PATHS
from tests.lab.kubernetes.shell import run
from tests.lab.network import ROOT
from tests.plugins.left_out import require_part
from tests.servers.docker import LIBRARY

CACHE = cache_bin().parent / "kubernetes-images"
SCRIPTS = Path(__file__).parent
PATH = "/usr/local/bin:/usr/sbin:/usr/bin"
POSTGRES = "./usr/lib/postgresql"
PAUSE = ["perl", "-e", '$SIG{CHLD} = "IGNORE"; $SIG{TERM} = $SIG{INT} = sub { exit }; sleep while 1']
NOT_IN_THE_DIGEST = ("config/kubernetes/",)
"""The image has a copy of the manifests, which no pod reads."""
INSTALL_LIBRARIES = """
python3 -m venv --without-pip /opt/quorate
python3 -m pip --python /opt/quorate/bin/python3 install --no-cache-dir --constraint /source/requirements.lock "/source[${EXTRAS}]"
python3 -m pip --python /opt/quorate/bin/python3 uninstall --yes quorate
"""

Image = tuple[list[Path], dict[str, Any]]
"""The layers, and the settings."""


@contextmanager
def image_store() -> Iterator[Path]:
    """Yield a containerd root with the images of this checkout. No other process changes it meanwhile."""
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        images = _images()
        record = CACHE / "imported"
        imported = record.read_text() if record.exists() else ""
        if changed := {name: image for name, image in images.items() if repr((name, image)) not in imported}:
            record.unlink(missing_ok=True)
            _import(changed)
            record.write_text("\n".join(map(repr, images.items())))
        yield CACHE / "store"


def _images() -> dict[str, Image]:
    tree = require_part("Debian tree")
    programs = [require_part("Consul"), require_part("HAProxy"), require_part("kubelet").resolve().with_name("etcd")]
    excluded = [f"--exclude={pattern}" for pattern in (*EXCLUDED_PATHS, "./dev/*")]
    debian = _layer("debian", [], lambda layer: run("tar", *excluded, f"--exclude={POSTGRES}", "-cf", f"{layer}.tar", "-C", tree, "."))
    servers = _layer("servers", programs, lambda layer: _pack_programs(layer, programs, tree))

    def add_postgres(layer: Path) -> None:
        _run_in_chroot(layer, [], "groupmod -o -g 999 postgres; usermod -o -u 999 -g 999 postgres")
        run("tar", *excluded, "-rf", f"{layer}.tar", "-C", tree, POSTGRES)

    postgres = _layer("postgres", [], add_postgres)
    layers, settings = _quorate_image()
    return {
        "docker.io/library/quorate:local": ([debian, *layers], settings),
        "docker.io/library/postgres:17-bookworm": (
            [debian, postgres],
            {"Env": [f"PATH={PATH}:/usr/lib/postgresql/15/bin"], "StopSignal": "SIGINT"},
        ),
        "docker.io/library/haproxy:3.0": ([debian, servers], {"StopSignal": "SIGUSR1"}),
        "docker.io/hashicorp/consul:1.19": ([debian, servers], {}),
        "docker.io/library/etcd:v3.6.5": ([debian, servers], {}),
        "docker.io/library/python:3.15-slim-bookworm": ([debian], {}),
        "docker.io/library/pause:local": ([debian], {"User": "65535:65535", "Entrypoint": PAUSE}),
    }


def _quorate_image() -> Image:
    instructions = re.findall(r"^([A-Z]+) (.*)", (ROOT / "Dockerfile").read_text().replace("\\\n", " "), re.MULTILINE)
    variables = "".join(f"export {rest}\n" for word, rest in instructions if word == "ARG")
    steps = "".join(f"({rest}) || exit\n" for word, rest in instructions if word == "RUN")
    sources = [ROOT / name for name in _build_context() if not name.startswith(NOT_IN_THE_DIGEST)]
    libraries = _layer("libraries", [ROOT / "requirements.lock"], lambda layer: _run_in_chroot(layer, [], variables + INSTALL_LIBRARIES))
    quorate = _layer("quorate", sources, lambda layer: _run_in_chroot(layer, [libraries], variables + steps))
    last = dict(instructions)
    environment = [entry for word, rest in instructions if word == "ENV" for entry in rest.replace("$PATH", PATH).split()]
    commands = {"Entrypoint": json.loads(last["ENTRYPOINT"]), "Cmd": json.loads(last["CMD"])}
    return [libraries, quorate], {"Env": environment, "User": "999:999", **commands}


def _build_context() -> list[str]:
    """Return the files that .dockerignore admits."""
    admitted = [ROOT / name for name in re.findall(r"^!(.*)", (ROOT / ".dockerignore").read_text(), re.MULTILINE)]
    paths = (path for top in admitted for path in (top, *top.rglob("*")))
    return sorted(str(path.relative_to(ROOT)) for path in paths if path.is_file() and "__pycache__" not in path.parts)


def _layer(name: str, inputs: Iterable[Path], build: Callable[[Path], object]) -> Path:
    """Return the directory of a layer, whose archive is beside it. Build it unless it exists for these inputs."""
    digest = hashlib.sha256(b"".join(path.name.encode() + _digest(path).encode() for path in inputs))
    layer = CACHE / name / digest.hexdigest()[:12]
    if not (layer.parent / f"{layer.name}.done").exists():
        shutil.rmtree(layer.parent, ignore_errors=True)
        layer.mkdir(parents=True)
        build(layer)
        (layer.parent / f"{layer.name}.done").write_text(_digest(layer.with_suffix(".tar")))
    return layer


def _digest(file: Path) -> str:
    with file.open("rb") as stream:
        return f"sha256:{hashlib.file_digest(stream, 'sha256').hexdigest()}"


def _run_in_chroot(layer: Path, parents: list[Path], script: str) -> None:
    """Run a script on top of the Debian tree and these layers, with the source in /source, and pack what it has changed."""
    (layer / "source").mkdir()
    run("cp", "--parents", "--target-directory", layer / "source", *_build_context())
    lower = ":".join(map(str, (*parents, require_part("Debian tree"))))
    run("unshare", "-mnpf", "--kill-child", "bash", SCRIPTS / "build_layer.sh", layer, lower, require_part("wheels"), script)


def _pack_programs(layer: Path, programs: list[Path], tree: Path) -> None:
    with tarfile.open(layer.with_suffix(".tar"), "w", dereference=True) as tar:
        for program in programs:
            tar.add(program, f"usr/local/bin/{program.name}")
        for library in set(LIBRARY.findall(run("ldd", require_part("HAProxy").resolve()))):
            if not (tree / library.lstrip("/")).exists():
                tar.add(library, f"usr/lib/{Path(library).name}")


def _import(images: dict[str, Image]) -> None:
    """Import the images in the format of `docker save`. containerd unpacks only the layers that it does not have yet."""
    manifest = []
    for number, (name, (layers, settings)) in enumerate(images.items()):
        rootfs = {"type": "layers", "diff_ids": [layer.with_suffix(".done").read_text() for layer in layers]}
        architecture = run("dpkg", "--print-architecture")
        image = {"architecture": architecture, "os": "linux", "config": {"Env": [f"PATH={PATH}"], **settings}, "rootfs": rootfs}
        (CACHE / f"{number}.json").write_text(json.dumps(image))
        archives = [f"{layer.relative_to(CACHE)}.tar" for layer in layers]
        manifest.append({"Config": f"{number}.json", "RepoTags": [name], "Layers": archives})
    (CACHE / "manifest.json").write_text(json.dumps(manifest))
    files = sorted({file for entry in manifest for file in (entry["Config"], *entry["Layers"])})
    run("unshare", "-mnpf", "--mount-proc", "--kill-child", "bash", SCRIPTS / "import_images.sh", CACHE, "manifest.json", *files)
