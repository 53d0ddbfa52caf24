"""A Compose project with Postgres and a client that writes to it, on a Docker host of the lab."""

import json
import shlex
import sys
from dataclasses import dataclass, field
from itertools import pairwise
from pathlib import Path
from typing import Any

from tests.lab.installation.containers.host import DockerHost, retry_until_output
from tests.lab.installation.debian.manual import manual_script
from tests.lab.network import ROOT
from tests.polling import eventually

IMAGES = "QUORATE_PYTHON_IMAGE=python QUORATE_HAPROXY_IMAGE=servers QUORATE_CONSUL_IMAGE=servers QUORATE_ETCD_IMAGE=servers"
INSERT = "INSERT INTO orders VALUES (gen_random_uuid()) RETURNING id, extract(epoch FROM now())"
WRITER = f"trap exit TERM INT; while sleep 0.2; do row=$$(psql -qAtc '{INSERT}' 2> /dev/null) && echo $$row >> /out/rows; done"
CLIENT = {
    "image": "servers",
    "user": "root",
    "environment": {"PGHOST": "db", "PGUSER": "shop", "PGPASSWORD": "example1", "PGCONNECT_TIMEOUT": "5"},
    "depends_on": {"db": {"condition": "service_healthy"}},
}


def stack_script(directory: Path, script: str) -> str:
    return f"cd {directory}; export PATH=$PATH:{Path(sys.executable).parent} PYTHONPATH={ROOT} {IMAGES}\n{script}"


def _services() -> dict[str, Any]:
    database = {
        "image": "postgres:15",
        "command": "postgres -c max_connections=150 -c shared_buffers=16MB",
        "restart": "unless-stopped",
        "environment": {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": "example1"},
        "volumes": ["data:/var/lib/postgresql/data", "./init:/docker-entrypoint-initdb.d:ro"],
        "healthcheck": {"test": ["CMD", "pg_isready", "-h", "127.0.0.1"], "interval": "2s", "retries": 30},
    }
    backend = CLIENT | {"command": ["bash", "-c", WRITER], "restart": "unless-stopped", "volumes": ["./out:/out"]}
    return {"db": database, "backend": backend}


@dataclass
class ShopStack:
    docker: DockerHost
    directory: Path
    services: dict[str, Any] = field(default_factory=_services)

    def shell(self, script: str) -> str:
        return self.docker.shell(stack_script(self.directory, script))

    def attempt(self, script: str) -> tuple[int, str]:
        result = self.docker.try_shell(stack_script(self.directory, script))
        return result.returncode, result.stdout + result.stderr

    def follow(self, heading: str) -> str:
        return self.shell(manual_script(heading, "compose.md"))

    def save(self) -> None:
        (self.directory / "compose.yaml").write_text(json.dumps({"services": self.services, "volumes": {"data": {}, "copy": {}}}))

    def start(self) -> None:
        self.docker.shell(f"mkdir -p -m 755 {self.directory}/{{init,out}}; touch {self.directory}/out/rows")
        schema = "CREATE TABLE orders (id uuid); CREATE ROLE app LOGIN PASSWORD 'example2'"
        self.shell(f"echo {shlex.quote(schema)} > init/1.sql; chmod 644 init/1.sql")
        self.save()
        self.shell("docker compose up -d")
        self.assert_no_row_is_lost()

    def query(self, statement: str, service: str = "db") -> str:
        command = f"docker compose exec -T {service} psql -U shop -qAtc {shlex.quote(statement)}"
        return retry_until_output(self.docker, stack_script(self.directory, command))

    def wait_until_healthy(self) -> None:
        retry_until_output(self.docker, stack_script(self.directory, "docker compose exec -T quorate quorate status db --check"))

    def leader(self) -> str:
        return json.loads(self.shell("docker compose exec -T quorate quorate status db --output json"))["leader"]

    def rows(self) -> dict[str, float]:
        """Return the time of each acknowledged row."""
        lines = (self.directory / "out/rows").read_text().rpartition("\n")[0].splitlines()
        return {line.partition("|")[0]: float(line.partition("|")[2]) for line in lines}

    def assert_no_row_is_lost(self) -> None:
        """Wait, without any command to the stack, until the client writes. Then compare the table with what was acknowledged."""
        count = len(self.rows())
        eventually(lambda: len(self.rows()) > count + 2, 180, "the client writes")
        acknowledged = self.rows()
        client = "docker compose exec -T backend psql -Atc 'TABLE orders'"
        assert acknowledged.keys() <= set(retry_until_output(self.docker, stack_script(self.directory, client)).split())

    def outages_s(self) -> list[float]:
        return [round(later - earlier, 1) for earlier, later in pairwise(self.rows().values()) if later - earlier > 1.5]
