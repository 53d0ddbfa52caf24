"""Runs the command that `init` prints through the real Compose, and compares the services with those of the user's own command."""

import json
import re
import shlex
import shutil
import socketserver
import subprocess
import threading
from collections.abc import Iterator
from dataclasses import replace
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import Any

import pytest
import yaml

from agent.cli.main import run
from agent.setup.compose.group import Adoption
from agent.setup.compose.inspection import uninherited_keys
from agent.setup.compose.project import read_project
from agent.setup.compose.stack import write_adoption
from tests.plugins.left_out import left_out, require_part

pytestmark = [pytest.mark.slow, pytest.mark.extended]
BASE = "services: {app: {image: 'shop:${TAG:-dev}', expose: [8000], volumes: ['./data:/data']}}"
PRODUCTION = "services: {app: {restart: always, ports: ['443:8000']}, cache: {image: 'redis:7'}}"
DEVELOPMENT = "services: {app: {command: debug}}"
DATABASE = "services: {db: {image: 'postgres:17', environment: {POSTGRES_PASSWORD: x}, volumes: ['pg:/pg']}}\nvolumes: {pg: {}}"
FILES = {"compose.yaml": BASE, "prod.yaml": PRODUCTION, "prod.env": "TAG=2"}


@pytest.fixture(autouse=True)
def containers(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[dict[str, Any]]]:
    """The containers that `docker ps` lists, the newest first."""
    listed: list[dict[str, Any]] = []

    class Engine(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            self.wfile.write(b"HTTP/1.0 200 OK\r\nApi-Version: 1.44\r\n\r\n" + json.dumps(listed).encode())

        def do_HEAD(self) -> None:
            self.wfile.write(b"HTTP/1.0 200 OK\r\nApi-Version: 1.44\r\n\r\n")

    if shutil.which("docker") is None:
        left_out("no docker command on this machine", "install the package docker.io")
    (tmp_path / "cli-plugins").mkdir()
    (tmp_path / "cli-plugins/docker-compose").symlink_to(require_part("Compose"))
    (tmp_path / "shop").mkdir()
    monkeypatch.chdir(tmp_path / "shop")
    monkeypatch.setenv("DOCKER_CONFIG", str(tmp_path))
    monkeypatch.setenv("DOCKER_HOST", f"unix://{tmp_path}/s")
    with socketserver.UnixStreamServer(str(tmp_path / "s"), Engine) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        yield listed
        server.shutdown()


def write(files: dict[str, str]) -> None:
    for name, text in files.items():
        Path(name).parent.mkdir(exist_ok=True)
        Path(name).write_text(text + "\n")


def container(project: str, *files: str, env_file: str = "") -> dict[str, Any]:
    labels = {
        "service": "app",
        "project": project,
        "project.working_dir": str(Path.cwd()),
        "project.config_files": ",".join(str(Path(file).absolute()) for file in files),
        "project.environment_file": env_file and str(Path(env_file).absolute()),
    }
    return {"Id": "1", "Labels": {f"com.docker.compose.{name}": value for name, value in labels.items()}}


def resolved(options: str, directory: str = ".") -> dict[str, Any]:
    command = ["docker", "compose", *shlex.split(options), "config"]
    return yaml.safe_load(subprocess.run(command, cwd=directory, stdout=subprocess.PIPE, check=True, timeout=60).stdout)


def init(arguments: str, capsys: pytest.CaptureFixture[str]) -> tuple[str, str]:
    """Return the options of the command that it prints, and the directory for that command."""
    assert run(["init", *arguments.split()]) == 0
    match = re.search(r"In (.*), run: docker compose(.*) up -d", capsys.readouterr().out)
    return match[2], match[1]


def assert_only_the_sidecar_is_added(own_options: str, arguments: str, capsys: pytest.CaptureFixture[str]) -> None:
    before = resolved(own_options)
    command = init(arguments, capsys)
    after = resolved(*command)
    del after["services"]["quorate"]
    assert (after["name"], after["services"]) == (before["name"], before["services"])
    checks = yaml.safe_load(Path(command[1], "quorate/quorate.yaml").read_text())["checks"]
    assert checks.keys() == before["services"].keys()
    assert init(arguments, capsys) == command


@pytest.mark.parametrize(
    ("files", "variables", "own_options", "arguments"),
    [
        ({}, {}, "", "--from compose.yaml"),
        ({".env": "COMPOSE_FILE=compose.yaml:prod.yaml"}, {}, "", "--from compose.yaml"),
        ({".env": "COMPOSE_PATH_SEPARATOR=;\nCOMPOSE_FILE='compose.yaml;prod.yaml'"}, {}, "", "--from compose:prod.yaml"),
        ({"compose.override.yaml": DEVELOPMENT}, {"COMPOSE_FILE": "compose.yaml:prod.yaml"}, "", "--from compose.yaml"),
        ({"compose.override.yml": PRODUCTION}, {}, "", "--from compose.override.yml"),
        ({"compose.override.yaml": DEVELOPMENT}, {}, "-f compose.yaml -f prod.yaml", "--from compose.yaml --from prod.yaml"),
        ({"n.yaml": "networks: {default: {name: own}}"}, {}, "-f compose.yaml -f n.yaml", "--from compose.yaml --from n.yaml"),
        ({}, {}, "-p live --env-file prod.env", "--from compose.yaml --project-name live --env-file prod.env"),
        ({"all.env": "TAG=3\nCOMPOSE_FILE=compose.yaml:prod.yaml"}, {"COMPOSE_ENV_FILES": "all.env"}, "", "--from compose.yaml"),
        ({".env": "TAG=4\nCOMPOSE_FILE=d/a.yaml:prod.yaml", "d/a.yaml": BASE, "d/.env": "TAG=5"}, {}, "", "--from compose:d/a.yaml"),
    ],
)
def test_printed_command_changes_no_service(
    files: dict, variables: dict, own_options: str, arguments: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]
) -> None:
    write(FILES | files)
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    assert_only_the_sidecar_is_added(own_options, arguments, capsys)


def test_running_containers_tell_how_the_stack_was_started(containers: list, capsys: pytest.CaptureFixture[str]) -> None:
    write(FILES | {"compose.override.yaml": DEVELOPMENT, "other.yaml": BASE})
    containers += [container("live", "compose.yaml", "prod.yaml", env_file="prod.env"), container("live", "compose.yaml")]
    containers.append(container("other", "other.yaml"))
    assert_only_the_sidecar_is_added("-p live --env-file prod.env -f compose.yaml -f prod.yaml", "--from compose.yaml", capsys)
    assert run(["init", "--from", "compose.yaml", "--from", "compose.override.yaml", "--failover", "app"]) == 64
    assert "-f compose.yaml -f prod.yaml" in capsys.readouterr().err
    containers.append(container("staging", "compose.yaml"))
    assert run(["init", "--from", "compose.yaml"]) == 64


def test_stack_that_was_started_without_options_needs_none(containers: list, capsys: pytest.CaptureFixture[str]) -> None:
    write(FILES)
    containers.append(container("shop", "compose.yaml"))
    assert init("--from compose.yaml", capsys) == ("", str(Path.cwd()))


def test_group_inherits_from_the_file_that_has_the_database(capsys: pytest.CaptureFixture[str]) -> None:
    write({"compose.yaml": BASE, "db.yaml": DATABASE, "prod.yaml": "services: {db: {restart: always, ports: ['5432:5432']}}"})
    write({".env": "COMPOSE_FILE=compose.yaml:db.yaml:prod.yaml"})
    before = resolved("")["services"]
    project = read_project([Path("compose.yaml")])
    assert uninherited_keys(project, project.services["db"]) == []
    write_adoption(
        Path("quorate/quorate.yaml"), Adoption("db", "postgres", 5432, 999, 999, "/pg", "/pg", "", "192.0.2", has_sidecars=False)
    )
    after = resolved(*init("--from compose.yaml", capsys))["services"]
    assert (after["app"], after["db"]["ports"], after["db-1"]["image"]) == (before["app"], before["db"]["ports"], "postgres:17")
    write({"prod.yaml": "services: {db: {image: 'postgres:16'}}"})
    project = read_project([Path("compose.yaml")])
    assert uninherited_keys(project, project.services["db"]) == ["image"]


def test_group_on_etcd_has_three_servers_at_the_configured_urls(capsys: pytest.CaptureFixture[str]) -> None:
    write({"compose.yaml": DATABASE, ".env": "QUORATE_ETCD_IMAGE=etcd:local"})
    assert run(["init", "--from", "compose.yaml", "--coordinator", "etcd"]) == 64, "there is no group"
    write_adoption(
        Path("quorate/quorate.yaml"),
        Adoption("db", "postgres", 5432, 999, 999, "/pg", "/pg", "", "192.0.2", coordinator="etcd", has_sidecars=False),
    )
    assert run(["init", "--from", "compose.yaml", "--coordinator", "consul"]) == 64, "the group has another coordinator"
    services = resolved(*init("--from compose.yaml", capsys))["services"]
    servers = [services[name] for name in sorted(services["quorate"]["depends_on"])]
    urls = [f"http://{server['networks']['quorate']['ipv4_address']}:2379" for server in servers]
    assert urls == [f"http://192.0.2.{number}:2379" for number in (21, 22, 23)]
    assert [server["environment"]["ETCD_ADVERTISE_CLIENT_URLS"] for server in servers] == urls
    assert yaml.safe_load(Path("quorate/quorate.yaml").read_text())["coordination"] == {"etcd": {"url": urls}}
    assert not [name for name in (*services, *map(str, Path("quorate").iterdir())) if "consul" in name]


@pytest.mark.parametrize("coordinator", ["consul", "etcd"])
def test_servers_of_a_new_group_get_only_their_own_secrets_and_keep_them(coordinator: str, capsys: pytest.CaptureFixture[str]) -> None:
    def secrets() -> dict[Path, bytes]:
        return {path: path.read_bytes() for path in Path("quorate/secrets").rglob("*") if path.is_file()}

    write({"compose.yaml": DATABASE, ".env": "QUORATE_ETCD_IMAGE=etcd:local"})
    adoption = Adoption("db", "postgres", 5432, 999, 999, "/pg", "/pg", "", "192.0.2", coordinator=coordinator, has_sidecars=False)
    write_adoption(Path("quorate/quorate.yaml"), replace(adoption, has_tls=True))
    server = resolved(*init("--from compose.yaml", capsys))["services"][f"quorate-{coordinator}1"]
    (mounted,) = (Path(volume["source"]) for volume in server["volumes"] if "secrets" in volume["source"])
    gossip = ["consul-gossip.hcl"] if coordinator == "consul" else []
    assert sorted(path.name for path in mounted.iterdir()) == [*gossip, "coordinator-ca.pem", "coordinator-server.pem"]
    assert mounted.parent.stat().st_mode & 0o077 == 0
    before = secrets()
    init("--from compose.yaml", capsys)
    assert secrets() == before
