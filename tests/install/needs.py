"""The programs and files ("parts") that the tests need besides Python: where they are, what for, and how to obtain them.

`find` only searches, and `prepare` also fetches what is missing. A part is looked for on the machine first, and then in the cache
(${XDG_CACHE_HOME:-~/.cache}/quorate). A missing one is put into the cache from Debian's packages (debian.py), from conda-forge (conda.py)
or from source (golang.py). A few parts of `make test-all` need system packages (system.py).

`python -m tests.install.needs [NAME ...]` obtains the parts of `make test-all`, or the named ones. Standard library only.
"""

import argparse
import hashlib
import os
import re
import sys
import time
import tomllib
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from tests.install import client_libraries, debian, system
from tests.install.conda import install_environment, install_for_all_users, install_program
from tests.install.golang import build, build_tools
from tests.install.parts import (
    SBIN,
    CannotObtain,
    LogFunction,
    Missing,
    Part,
    cache_bin,
    find_program,
    program_directory,
    run,
    versions_directory,
)
from tests.install.versions import ENDS, End, version_of

CONSUL_VERSION = "1.19.2"
TRAEFIK_VERSION = "3.6.12"
FAKETIME = "libfaketime"
DEFAULT_PARTS = (
    "Postgres",
    "Redis",
    "etcd",
    "nftables",
    "iproute2",
    "promtool",
    "Prometheus",
    "HAProxy",
    "BIND",
    "pgBackRest",
    "Compose",
)
"""The parts that `make test` obtains. It also uses Consul if that is present. A test that needs any other part is marked `extended`."""
SMOKE_PARTS = (
    *DEFAULT_PARTS,
    "Consul",
    "Traefik",
    "Kubernetes",
    "Alertmanager",
    "PgBouncer",
    "keepalived",
    "restic",
    "debootstrap",
    "Debian 12",
    "etcd packages",
    "wheels",
)
BENCH_PARTS = ("Patroni", "repmgr")
"""`make test-all` obtains all other parts."""
IMAGE_PYTHON = version_of("Python", "newest")
DEBIAN_TREE = cache_bin().parent / f"debian-tree-{IMAGE_PYTHON}"
HOST_PACKAGES = "systemd systemd-sysv dbus python3 postgresql redis-server iproute2 procps logrotate"
OTHER_TOOLS_TREE = cache_bin().parent / "debian-12-host-with-others"
OTHER_TOOLS_PACKAGES = "patroni python3-consul postgresql-15-repmgr redis-sentinel keepalived haproxy nginx libnginx-mod-stream pgbouncer"
TWO_VERSIONS_TREE = cache_bin().parent / "debian-13-host-with-postgres-15"
ROOT = Path(__file__).resolve().parents[2]
LOCK = ROOT / "requirements.lock"
OTHER_WHEELS = ("pip", "setuptools")
_PROJECT = tomllib.loads((ROOT / "pyproject.toml").read_text(encoding="utf-8"))["project"]
_EXTRAS = [entry for name, extra in _PROJECT["optional-dependencies"].items() if name != "test" for entry in extra]
_WANTED = (*OTHER_WHEELS, *_PROJECT["dependencies"], *_EXTRAS)
WHEELS = cache_bin().parent / f"wheels-{hashlib.sha256(LOCK.read_bytes() + repr((IMAGE_PYTHON, _WANTED)).encode()).hexdigest()[:12]}"
PATRONI = "patroni[consul,psycopg3]>=4.1,<4.2"
PATRONI_VENV = cache_bin().parent / "patroni-4.1"
KUBELET_PACKAGES = "kubernetes-server=1.34 kubernetes-node=1.34 kubernetes-client=1.34 etcd coredns cni-plugins"
SQLITE_SCHEMA = "usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql"
SQLITE_BACKEND = "usr/lib/*/pdns/libgsqlite3backend.so"
POSTGRES_BIN = "usr/lib/postgresql/15/bin"
ETCD_PACKAGES = ("etcd-server", "etcd-client")
CONDA_SERVERS = {"PostgreSQL": ("postgresql", "postgres"), "Redis": ("redis-server",) * 2, "Valkey": ("valkey-server",) * 2}
"""The package and the program of each system whose oldest and newest version come from conda-forge."""


def find(name: str) -> Path | None:
    """Return the location of the named part, or None if it is missing. This never installs anything."""
    return PARTS[name].find()


def use_cache() -> None:
    """Make the cached programs available to this process and its children, through PATH and PG_BIN."""
    path = os.environ.get("PATH", os.defpath).split(os.pathsep)
    os.environ["PATH"] = os.pathsep.join(dict.fromkeys((*path, *SBIN.split(":"), str(cache_bin()))))
    postgres = _find_postgres()
    if postgres is not None and postgres.is_relative_to(debian.tree_of("")):
        os.environ["PG_BIN"] = str(debian.for_all_users(postgres))


def use_versions(end: End) -> None:
    """Put the oldest or the newest servers before the distribution's. Raise CannotObtain if one is missing."""
    programs = {system: _require(f"{system} {version_of(system, end)}") for system in CONDA_SERVERS}
    coordinators = (f"{system} {version_of(system, end)}" for system in ("Consul", "etcd"))
    programs |= {name: _require(name) for name in coordinators if name in PARTS}  # the oldest are on PATH
    del programs["PostgreSQL"]
    os.environ["PG_BIN"] = str(install_for_all_users(f"postgresql={version_of('PostgreSQL', end)}") / "bin")
    directory = program_directory()
    for program in programs.values():
        for sibling in debian.for_all_users(program.parent).glob(f"{program.name.partition('-')[0]}*"):
            (directory / sibling.name).symlink_to(sibling)
    os.environ["PATH"] = f"{directory}{os.pathsep}{os.environ['PATH']}"


def _require(name: str) -> Path:
    if (location := find(name)) is None:
        raise CannotObtain(f"{PARTS[name].left_out} ({PARTS[name].hint})")
    return location


def prepare(log: LogFunction, names: tuple[str, ...] = ()) -> tuple[Missing, ...]:
    """Obtain the named parts, or those of `make test-all`, if they are missing. Return those that are unavailable and have no fallback."""
    parts = [part for part in PARTS.values() if part.name in (names or PARTS.keys() - BENCH_PARTS)]
    unavailable = install_system_packages(parts, log)
    results = [prepare_part(part, log) for part in parts if part not in [entry.part for entry in unavailable]]
    return (*unavailable, *(missing for missing in results if missing is not None))


def install_system_packages(parts: Iterable[Part], log: LogFunction) -> tuple[Missing, ...]:
    """Install the system packages of the missing parts, after one confirmation for all.

    Return the parts for which that failed. Raise system.NotConfirmed if the user declines.
    """
    missing_parts = [part for part in parts if part.system_packages and part.find() is None]
    if not missing_parts:
        return ()
    for part in missing_parts:
        log(f"{part.name} is needed to {part.purpose}")
    try:
        system.install(sorted({package for part in missing_parts for package in part.system_packages}), log)
    except system.NotConfirmed:
        raise
    except CannotObtain as error:
        log(f"the system packages were not installed: {error}")
        return tuple(Missing(part, str(error)) for part in missing_parts)
    return ()


def prepare_part(part: Part, log: LogFunction) -> Missing | None:
    """Obtain a missing test dependency without system packages. Return a `Missing` if that fails and there is no fallback."""
    if part.find() is not None:
        return None
    log(f"{part.name} is not here, needed to {part.purpose}: {part.cost}")
    began_s = time.monotonic()
    try:
        part.obtain(log)
        if (location := part.find()) is None:
            raise CannotObtain("it was fetched, but is not in the expected location")
    except CannotObtain as error:
        return _report_unavailable(part, str(error), log)
    log(f"{part.name}: {location} (took {time.monotonic() - began_s:.0f} s)")
    return None


def _report_unavailable(part: Part, cause: str, log: LogFunction) -> Missing | None:
    if part.fallback is not None:
        log(f"{part.name} is unavailable: {cause}. Instead: {part.fallback}")
        return None
    log(f"{part.name} is unavailable: {cause}")
    return Missing(part, cause)


# ------------------------------------------------------------------ the parts


def _find_postgres() -> Path | None:
    """Return the directory of Postgres's programs: PG_BIN, or else that of a Debian package that is installed or unpacked."""
    if pg_bin := os.environ.get("PG_BIN"):
        return Path(pg_bin)
    pattern = "usr/lib/postgresql/*/bin/initdb"
    found = (*Path("/").glob(pattern), *debian.tree_of("").glob(f"postgresql-*/{pattern}"))
    usable = (initdb.parent for initdb in found if debian.has_libraries(initdb) and debian.has_libraries(initdb.with_name("postgres")))
    return next(usable, None)


def _obtain_postgres(_: LogFunction) -> None:
    """Unpack Postgres 15, or the distribution's own version where 15 is not packaged."""
    server = "postgresql-15"
    if debian.dependencies(server) is None:
        server = next((name for name in debian.dependencies("postgresql") or () if re.fullmatch(r"postgresql-\d+", name)), "")
    if not server:
        raise CannotObtain("this machine's package sources have no Postgres")
    debian.unpack((server, server.replace("-", "-client-")), ("usr/lib/postgresql/*/bin/*",), on_path=False)


def _find_faketime() -> Path | None:
    """Return libfaketime at a path that all users can read, because Postgres inherits LD_PRELOAD and runs as another user."""
    library = debian.find_file(FAKETIME, "usr/lib/*/faketime/libfaketimeMT.so.1")
    return None if library is None else debian.for_all_users(library)


def nginx_stream_module() -> Path | None:
    return debian.find_file("nginx", "usr/lib/nginx/modules/ngx_stream_module.so")


def powerdns_file(pattern: str) -> Path | None:
    return debian.find_file("pdns-server", pattern)


def _find_kubernetes() -> Path | None:
    """Return the API server, provided that etcd and the scheduler are in the same directory."""
    program = find_program("kube-apiserver")
    bin_dir = program.resolve().parent if program is not None else Path()
    return program if (bin_dir / "etcd").exists() and (bin_dir / "kube-scheduler").exists() else None


def _python_part(name: str, purpose: str, program: Path, *requirements: str, python_version: str = "") -> Part:
    """Define a program from PyPI that has a virtualenv of its own, in whose `bin` it is. `python_version` selects one of conda-forge."""
    python = program.with_name("python")

    def obtain(_: LogFunction) -> None:
        base = _conda_python(python_version) if python_version else sys.executable
        run(str(base), "-m", "venv", "--clear", str(program.parents[1]), timeout_s=120)
        run(str(python), "-m", "pip", "install", "--quiet", *requirements, error_prefix="ERROR:")

    return Part(
        name=name,
        purpose=purpose,
        hint=f"python -m tests.install.needs '{name}' installs it from PyPI" + (", with micromamba on PATH" if python_version else ""),
        find=lambda: program if program.exists() and python.exists() else None,
        obtain=obtain,
        cost=f"pip install {' '.join(requirements)} (into its own virtualenv in the cache, about 20 s)",
    )


def _conda_python(version: str) -> Path:
    directory = versions_directory() / f"python-{version}"
    if not directory.is_dir():
        install_environment(directory, f"python={version}")
    return directory / "bin/python3"


def _find_repmgr() -> Path | None:
    """Return the path of repmgr in the system's Postgres 15 installation, or None if it is not installed."""
    program = Path("/", POSTGRES_BIN, "repmgr")
    return program if program.exists() else None


def _obtain_wheels(_: LogFunction) -> None:
    """Download the wheels of all runtime dependencies."""
    partial = WHEELS.with_name(f".{WHEELS.name}")
    options = ("--quiet", f"--dest={partial}", "--only-binary=:all:", f"--constraint={LOCK}")
    run(sys.executable, "-m", "pip", "download", *options, *_WANTED, error_prefix="ERROR:")
    partial.rename(WHEELS)


def _obtain_debian_tree(_: LogFunction) -> None:
    """Make the base of the substitutes for public images. Its Python is conda-forge's, because Debian 12 has only an older one."""
    if not DEBIAN_TREE.is_dir():
        debian.make_tree(DEBIAN_TREE, "bookworm", "postgresql", "iproute2", "procps", "logrotate")
    install_environment(DEBIAN_TREE / "opt/python", "--relocate-prefix=/opt/python", f"python={IMAGE_PYTHON}", "pip")
    (DEBIAN_TREE / "usr/local/bin/python3").symlink_to("/opt/python/bin/python3")


def _unpacked_part(name: str, purpose: str, packages: str, programs: str, find_extra_file: Callable[[], Path | None] | None = None) -> Part:
    """Return a test dependency that is obtained by unpacking Debian packages.

    Its location is the path of the first of `programs`. `find_extra_file` locates an additional required file.
    """

    def find_all() -> Path | None:
        paths = [find_program(Path(program).name) for program in programs.split()]
        is_complete = all(path is not None and debian.has_libraries(path) for path in paths) and (
            find_extra_file is None or find_extra_file() is not None
        )
        return paths[0] if is_complete else None

    return Part(
        name=name,
        purpose=purpose,
        hint=f"on Debian: python -m tests.install.needs {name}; elsewhere, install it",
        find=find_all,
        obtain=lambda _: debian.unpack(packages.split(), programs.split()),
        cost=f"unpacking {packages} into the cache (a few seconds)",
    )


def _system_part(name: str, purpose: str, packages: str, locate: Callable[[], Path | None]) -> Part:
    """Define a part that works only when it is installed as a system package."""
    return Part(
        name=name,
        purpose=purpose,
        hint=f"as root: make test-all, or apt-get install {packages}",
        find=locate,
        obtain=lambda _: None,
        cost=f"it comes with the system packages {packages}",
        system_packages=tuple(packages.split()),
    )


def host_tree(version: int) -> Path:
    return cache_bin().parent / f"debian-{version}-host"


def _debian_host(version: int, release: str) -> Part:
    tree = host_tree(version)
    return Part(
        name=f"Debian {version}",
        purpose="install quorate's package on hosts with a real systemd",
        hint="as root, on Debian: make test-all",
        find=lambda: tree if (tree / "usr").is_dir() else None,
        obtain=lambda _: debian.make_tree(tree, release, *HOST_PACKAGES.split()),
        cost="debootstrap (550 MB into the cache, about three minutes, once)",
    )


def _newer_coordinator(system: str, version: str, minutes: int) -> Part:
    """Define a release of Consul or etcd that is not on PATH. Its location is the server, and `etcdutl` is in the same directory."""
    name = f"{system.lower()}-{version}"
    program = cache_bin().parent / name / system.lower()
    return Part(
        name=f"{system} {version}",
        purpose="test the coordinator with that release",
        hint=f"let make test-all build it (Go), or python -m tests.install.needs '{system} {version}'",
        find=lambda: program if program.exists() else None,
        obtain=lambda log: build_tools(name, program.parent, log, renamed={"server": "etcd"} if system == "etcd" else {}),
        cost=f"building it from its Go module (up to {minutes} minutes on two cores; into the cache, once)",
    )


def _conda_server(system: str, version: str) -> Part:
    """Define a release of a server that is not on PATH."""
    package, program_name = CONDA_SERVERS[system]
    directory = versions_directory() / f"{package}-{version}"
    program = directory / "bin" / program_name
    return Part(
        name=f"{system} {version}",
        purpose="test the oldest or the newest version that the manual names",
        hint=f"put micromamba on PATH, and run python -m tests.install.needs '{system} {version}'",
        find=lambda: program if program.exists() else None,
        obtain=lambda _: install_environment(directory, f"{package}={version}"),
        cost=f"micromamba create {package}={version} (up to 200 MB into the cache, about 15 s)",
    )


def _ansible(end: End) -> Part:
    """Each release of ansible-core runs on only about three releases of Python."""
    version = version_of("ansible-core", end)
    python = version_of("Python", end)
    program = versions_directory() / f"ansible-{version}-python-{python}/bin/ansible-playbook"
    return _python_part(f"ansible-core {version}", "run the role", program, f"ansible-core=={version}.*", python_version=python)


def _packages_for_debian_12(name: str, purpose: str, release: str) -> Part:
    directory = cache_bin().parent / f"{release}-packages"
    return Part(
        name=name,
        purpose=purpose,
        hint="as root, on Debian: make test-all",
        find=lambda: directory if directory.is_dir() else None,
        obtain=lambda _: debian.download_for_tree(host_tree(12), directory, release, *ETCD_PACKAGES, upgrade=release != "bookworm"),
        cost="apt-get download (up to 200 MB into the cache, about half a minute)",
    )


def _obtain_compose(_: LogFunction) -> None:
    """Unpack the distribution's Compose, unless that is the first, in Python, as on Debian 12. Otherwise take conda-forge's."""
    dependencies = debian.dependencies("docker-compose") if find_program("apt-get") else None
    if dependencies is None or any("python" in name for name in dependencies):
        install_program("docker-compose", "docker-compose=2")
    else:
        debian.unpack(("docker-compose",), ("usr/libexec/docker/cli-plugins/docker-compose",))


def _obtain_traefik(log: LogFunction) -> None:
    """Install Traefik from conda-forge, which takes seconds. If that fails, build it from source."""
    try:
        install_program("traefik", f"traefik={TRAEFIK_VERSION}")
    except CannotObtain:
        build("traefik", log, f"github.com/traefik/traefik/v3/pkg/version.Version={TRAEFIK_VERSION}")


PARTS: Mapping[str, Part] = {
    part.name: part
    for part in (
        _system_part("debootstrap", "make the Debian tree", "debootstrap", lambda: find_program("debootstrap")),
        Part(
            name="Debian tree",
            purpose="build container images",
            hint="as root, on Debian with micromamba: make test-all",
            find=lambda: DEBIAN_TREE if (DEBIAN_TREE / "usr/local/bin/python3").is_symlink() else None,
            obtain=_obtain_debian_tree,
            cost="debootstrap and micromamba (400 MB into the cache, about two minutes, once)",
        ),
        _debian_host(12, "bookworm"),
        _debian_host(13, "trixie"),
        _packages_for_debian_12("etcd packages", "install Debian's etcd on those hosts", "bookworm"),
        _packages_for_debian_12("Debian 13 packages", "upgrade those hosts from Debian 12", "trixie"),
        *(_conda_server(system, version_of(system, end)) for system in CONDA_SERVERS for end in ENDS),
        *(_ansible(end) for end in ENDS),
        Part(
            name="Postgres",
            purpose="fail over the servers that the distribution ships",
            hint="on Debian make test unpacks it; elsewhere: make test PG_BIN=/path/to/bin",
            find=_find_postgres,
            obtain=_obtain_postgres,
            cost="unpacking its packages into the cache (60 MB to fetch, about half a minute)",
            fallback="Postgres 16 from the Python package that make demo uses",
        ),
        _unpacked_part("promtool", "check alert rules and the text of /metrics", "prometheus", "usr/bin/promtool usr/bin/prometheus"),
        _unpacked_part("Prometheus", "evaluate the alert rules and the dashboards", "prometheus", "usr/bin/prometheus usr/bin/promtool"),
        _system_part(
            "Alertmanager",
            "send alerts through a real Alertmanager, and query it",
            "prometheus-alertmanager",
            lambda: find_program("prometheus-alertmanager"),
        ),
        _system_part(
            "Chromium",
            "test the web UI in a browser",
            "chromium chromium-driver",
            lambda: find_program("chromium") if find_program("chromedriver") else None,
        ),
        Part(
            name="Consul",
            purpose="test the Consul coordinator and run the lab",
            hint=f"put Consul {CONSUL_VERSION} on PATH, or build it with make consul",
            find=lambda: find_program("consul"),
            obtain=lambda log: build("consul", log),
            cost=f"building {CONSUL_VERSION} from its Go module (up to 25 minutes on two cores; into the cache, once)",
        ),
        _unpacked_part("etcd", "test the etcd coordinator and run the lab", "etcd-server etcd-client", "usr/bin/etcd usr/bin/etcdctl"),
        _newer_coordinator("Consul", "1.22", minutes=25),
        _newer_coordinator("etcd", "3.5", minutes=5),
        _newer_coordinator("etcd", "3.6", minutes=5),
        Part(
            name="Traefik",
            purpose="check a real Traefik",
            hint=f"put Traefik {TRAEFIK_VERSION} on PATH, or micromamba (for conda-forge), or let make test-all build it (Go)",
            find=lambda: find_program("traefik", TRAEFIK_VERSION),
            obtain=_obtain_traefik,
            cost=f"micromamba create traefik={TRAEFIK_VERSION}, or building it (about 6 min on 2 cores); into the cache, once",
        ),
        _unpacked_part("HAProxy", "send clients to the leader through a real HAProxy", "haproxy", "usr/sbin/haproxy"),
        _unpacked_part(
            "nginx", "send clients to the leader through a real nginx", "nginx libnginx-mod-stream", "usr/sbin/nginx", nginx_stream_module
        ),
        _unpacked_part("PgBouncer", "send clients to the leader through a real PgBouncer", "pgbouncer", "usr/sbin/pgbouncer"),
        _system_part("Node.js", "run real client libraries", "nodejs npm", lambda: find_program("node") if find_program("npm") else None),
        _system_part(
            "Java",
            "run real client libraries",
            "default-jdk-headless maven",
            lambda: find_program("javac") if find_program("mvn") else None,
        ),
        Part(
            name="client libraries",
            purpose="see what applications experience in a failover",
            hint="install Node.js 26, npm, JDK 25 and Maven, and let make test-all fetch the libraries",
            find=lambda: client_libraries.DIRECTORY if client_libraries.DIRECTORY.is_dir() else None,
            obtain=client_libraries.obtain,
            cost="pip, npm, Maven and Go (80 MB into the cache, about two minutes, once)",
        ),
        _unpacked_part("keepalived", "keep a VIP on the leader with a real keepalived", "keepalived", "usr/sbin/keepalived"),
        _python_part("Patroni", "compare its failovers with quorate's", PATRONI_VENV / "bin/patroni", PATRONI),
        _python_part("ansible-lint", "lint the role", cache_bin().parent / "ansible/bin/ansible-lint", "ansible-lint"),
        _system_part("repmgr", "compare its failovers with quorate's", "postgresql-15 postgresql-15-repmgr", _find_repmgr),
        _system_part("Docker", "fail over and fence containers in a real Docker Engine", "docker.io", lambda: find_program("dockerd")),
        Part(
            name="Compose",
            purpose="read Compose files, and bring compose.yaml up",
            hint="put docker-compose 2 on PATH, or micromamba, which gets it from conda-forge",
            find=lambda: find_program("docker-compose", "Docker Compose version"),
            obtain=_obtain_compose,
            cost="unpacking docker-compose, or micromamba create (60 MB into the cache, about 10 s)",
        ),
        Part(
            name="wheels",
            purpose="install quorate without a package index",
            hint="let make test-all fetch them from PyPI",
            find=lambda: WHEELS if WHEELS.is_dir() else None,
            obtain=_obtain_wheels,
            cost="pip download (70 MB into the cache, about 20 s)",
        ),
        _unpacked_part(
            "Redis", "check a real Redis", "redis-server redis-tools", "usr/bin/redis-server usr/bin/redis-cli usr/bin/redis-benchmark"
        ),
        _unpacked_part("pgBackRest", "back up and restore Postgres", "pgbackrest", "usr/bin/pgbackrest"),
        _unpacked_part("jq", "run the deployment script of the rollout example", "jq", "usr/bin/jq"),
        _unpacked_part("restic", "back up and restore Redis", "restic", "usr/bin/restic"),
        Part(
            name="SeaweedFS",
            purpose="store backups in a real S3 server",
            hint="put weed on PATH, or micromamba, which gets it from conda-forge",
            find=lambda: find_program("weed"),
            obtain=lambda _: install_program("weed", "seaweedfs"),
            cost="micromamba create seaweedfs (200 MB into the cache, about 20 s)",
        ),
        Part(
            name="Valkey",
            purpose="check and fail over a real Valkey",
            hint="put valkey-server on PATH, or micromamba, which gets it from conda-forge",
            find=lambda: find_program("valkey-server"),
            obtain=lambda _: install_program("valkey-server"),
            cost="micromamba create valkey-server (50 MB into the cache, about 10 s)",
        ),
        Part(
            name="Kubernetes",
            purpose="check real clusters: an API server with etcd and a scheduler",
            hint="put micromamba on PATH, which gets kubernetes-server and etcd from conda-forge",
            find=_find_kubernetes,
            obtain=lambda _: install_program("kube-apiserver", "kubernetes-server=1.34", "etcd"),
            cost="micromamba create kubernetes-server etcd (600 MB into the cache, about half a minute)",
        ),
        Part(
            name="kubelet",
            purpose="run the manifests on real Kubernetes nodes",
            hint="put micromamba on PATH, which gets Kubernetes, etcd, CoreDNS and the CNI plugins from conda-forge",
            find=lambda: cache_bin() / "kubelet" if (cache_bin() / "kubelet").exists() else None,
            obtain=lambda _: install_program("kubelet", *KUBELET_PACKAGES.split()),
            cost=f"micromamba create {KUBELET_PACKAGES} (1 GB into the cache, about a minute)",
        ),
        _unpacked_part(
            "containerd",
            "run the pods of those nodes",
            "containerd runc",
            "usr/bin/containerd usr/bin/containerd-shim-runc-v2 usr/bin/ctr usr/sbin/runc",
        ),
        _unpacked_part("BIND", "send dynamic DNS updates to a real server", "bind9 bind9-dnsutils", "usr/sbin/named usr/bin/nsupdate"),
        _unpacked_part(
            "PowerDNS",
            "update DNS records through the API of a real server",
            "pdns-server pdns-backend-sqlite3",
            "usr/sbin/pdns_server usr/bin/pdnsutil",
            lambda: powerdns_file(SQLITE_SCHEMA),
        ),
        _system_part(
            "systemd",
            "check units of a real systemd",
            "systemd",
            lambda: find_program("systemctl") if Path("/lib/systemd/systemd").exists() else None,
        ),
        _unpacked_part("nftables", "test the kernel fence, and partition the lab's hosts", "nftables", "usr/sbin/nft"),
        _unpacked_part("iproute2", "make the lab's hosts", "iproute2", "**/bin/ip"),
        Part(
            name=FAKETIME,
            purpose="move the wall clock of one host of the lab",
            hint=f"on Debian: python -m tests.install.needs {FAKETIME}",
            find=_find_faketime,
            obtain=lambda _: debian.unpack((FAKETIME,)),
            cost=f"unpacking {FAKETIME} into the cache (a few seconds)",
        ),
    )
}
OTHER_TOOLS_PART = Part(
    name="Debian tree with other tools",
    purpose="migrate from them to quorate",
    hint="as root, on Debian: make test-all",
    find=lambda: OTHER_TOOLS_TREE if OTHER_TOOLS_TREE.is_dir() else None,
    obtain=lambda _: debian.extend_tree(host_tree(12), OTHER_TOOLS_TREE, *OTHER_TOOLS_PACKAGES.split()),
    cost="a copy of the Debian tree with their packages (600 MB into the cache, about a minute)",
)
"""Only the tests of migrations and upgrades need this part and the next, and they obtain them themselves."""
TWO_VERSIONS_PART = Part(
    name="Debian tree with Postgres 15 and 17",
    purpose="upgrade Postgres on a host that has gone from Debian 12 to 13",
    hint="as root, on Debian: make test-all",
    find=lambda: TWO_VERSIONS_TREE if TWO_VERSIONS_TREE.is_dir() else None,
    obtain=lambda _: debian.extend_tree(
        host_tree(13),
        TWO_VERSIONS_TREE,
        *("postgresql-15", "pgbackrest", "pgbouncer", "needrestart"),
        releases=("bookworm", "trixie"),
        spare=("postgresql-15", "pgbackrest/bookworm", "pgbackrest/trixie"),
    ),
    cost="a copy of the Debian 13 tree with Debian 12's Postgres (900 MB into the cache, about a minute)",
)


def _print_line(line: str) -> None:
    sys.stdout.write(f"needs: {line}\n")
    sys.stdout.flush()


def main() -> int:
    """Obtain parts. An unavailable one is an error only if it was named; otherwise the tests that need it report it."""
    by_name = {name.casefold(): name for name in PARTS}
    parser = argparse.ArgumentParser(prog="python -m tests.install.needs", description="Obtain the servers that the tests need.")
    parser.add_argument(
        "names", nargs="*", metavar="NAME", type=str.casefold, help=f"one of: {', '.join(PARTS)}; by default, those of make test-all"
    )
    parser.add_argument("--default", action="store_true", help="only those of make test")
    parser.add_argument("--smoke", action="store_true", help="only those of make smoke")
    arguments = parser.parse_args()
    os.umask(0o022)  # the servers run as other users
    if unknown := [name for name in arguments.names if name not in by_name]:
        parser.error(f"there is no part {', '.join(map(repr, unknown))}; see --help")
    names = SMOKE_PARTS if arguments.smoke else tuple(by_name[name] for name in arguments.names)
    try:
        missing = prepare(_print_line, DEFAULT_PARTS if arguments.default else names)
    except system.NotConfirmed as error:
        sys.stderr.write(f"{error}\n")
        return 1
    return 1 if missing and names else 0


if __name__ == "__main__":
    sys.exit(main())
