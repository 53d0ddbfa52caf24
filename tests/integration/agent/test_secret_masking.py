"""Plants a marker in every secret key, runs real agents against servers that repeat it, and searches all that the agents write."""

import asyncio
import base64
import contextlib
import itertools
import os
import re
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import unquote_plus

import aiohttp
import pytest
import yaml
from aiohttp import web
from pydantic import BaseModel

from agent.configuration.engine_section import instance_of
from agent.configuration.loader import parse
from agent.configuration.model import CheckEntry
from agent.configuration.schema import schema
from agent.demo.supervisor import Program
from agent.demo.throwaway_postgres import free_port
from tests.plugins.left_out import require_part
from tests.polling import eventually_async
from tests.servers.redis import RedisServer
from tests.servers.redis_group import NAMES, PASSWORD, RedisGroup, running_redis_group

pytestmark = pytest.mark.extended

MARKER = "Sesame"
PUBLIC_FILES = {"ca_file", "config_file", "notices_file", "state_file", "track_file", "traefik_file"}
"""Every other key that ends in `_file` counts as secret."""
PLUGIN = """
from pathlib import Path
from pydantic import SecretStr
from checks.base import Check, CheckOptions, Level, Result, Status

class Options(CheckOptions):
    login: SecretStr
    token_file: Path

class Careless(Check[Options]):
    kind = "careless"
    options_model = Options
    levels = frozenset(Level)

    async def probe(self, timeout_s, log):
        text = f"tried {self.options.login.get_secret_value()} and {self.options.token_file.read_text()!r}"
        print(text)
        log.add(text)
        log.error = ValueError(text)
        return Result(Status.UNHEALTHY, text)
"""
Tree = dict[str, Any]


class Planter:
    """Makes secrets. Each is different, so that none is masked only because another one is."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self._numbers = itertools.count(100)
        directory.mkdir()

    def secret(self) -> str:
        return f"{MARKER}{next(self._numbers)}abcdefghijklmnopqrstuvw"

    def file(self, template: str = "@") -> str:
        path = self.directory / str(next(self._numbers))
        path.write_text(template.replace("@", self.secret()) + "\n")
        path.chmod(0o600)
        return str(path)

    def headers(self) -> Tree:
        return {"headers_file": self.file("Authorization: Bearer @")}

    def both(self, name: str, key: str, entry: Tree) -> Tree:
        """Return the entry twice: with the secret in the configuration, and in a file."""
        return {name: entry | {key: self.secret()}, f"{name}-file": entry | {f"{key}_file": self.file()}}


@contextlib.asynccontextmanager
async def repeating_server(received: list[str]) -> AsyncIterator[str]:
    """Run an HTTP server that fails each request, and repeats its secrets without their context. Notifications are in `received`."""

    async def answer(request: web.BaseRequest) -> web.Response:
        body = await request.text()
        headers = " ".join(request.headers.values())
        logins = " ".join(base64.b64decode(login).decode() for login in re.findall(r"Basic (\S+)", headers))
        if request.path == "/v3/kv/txn":
            return web.Response(status=400, text="user name is empty")  # so that the client of etcd logs in
        received.append(body if "notices" in body else "")
        return web.Response(
            status=500, text=" ".join(re.findall(rf"{MARKER}\w+", unquote_plus(f"{request.raw_path} {headers} {logins} {body}")))
        )

    runner = web.ServerRunner(web.Server(answer))
    await runner.setup()
    await web.TCPSite(runner, "127.0.0.1", 0).start()
    try:
        yield f"http://127.0.0.1:{runner.addresses[0][1]}"
    finally:
        await runner.cleanup()


def checks(plant: Planter, url: str, redis_port: int) -> Tree:
    dsn = f"host=127.0.0.1 port={free_port()} user=app"
    cloudspace = {"type": "cloudspace", "cloudspace": "east", "url": url.replace("http:", "https:")}
    spot = {"type": "spot", "organisation": "shop", "api_url": url, "login_url": url}
    query = f"{url}/?access_token={plant.secret()}&x={plant.secret()}"
    body = f'{{"login": {{"password": "{plant.secret()}"}}}}'
    return {
        "query": {"type": "http", "url": query, "method": "POST", "body": body, "headers": {"X-Own": plant.secret()}, **plant.headers()},
        "dsn": {"type": "postgres", "dsn": f"{dsn} sslpassword={plant.secret()}"},
        "variable": {"type": "exec", "command": ["/bin/echo", "${SHOP_PASSWORD}"]},
        "argument": {
            "type": "exec",
            "command": ["/bin/sh", "-c", 'echo "$1" "$API_KEY"', "--token", plant.secret()],
            "env": {"API_KEY": plant.secret()},
        },
        "plugin": {"type": "careless", "login": plant.secret(), "token_file": plant.file('it\'s "@" \\ é')},
        **plant.both("postgres", "password", {"type": "postgres", "dsn": dsn}),
        **plant.both("redis", "password", {"type": "redis", "host": "127.0.0.1", "port": redis_port}),
        **plant.both("traefik", "password", {"type": "traefik", "url": url, "user": "app"}),
        **plant.both("consul", "token", {"type": "consul", "url": url}),
        **plant.both("heartbeat", "token", {"type": "heartbeat", "period": "1h", "on": ["r1"]}),
        **plant.both("cloudspace", "token", cloudspace),
        **{
            name: cloudspace | {"token": plant.secret(), "provider": provider}
            for name, provider in plant.both("spot", "token", spot).items()
        },
    }


def group_sections(plant: Planter, url: str, redis_port: int) -> tuple[Tree, Tree]:
    """Return the keys of a working Redis group, and the other sections of its configuration."""
    dns = {"name": "db", "zone": "example.test", "addresses": dict.fromkeys(NAMES, "192.0.2.1")}
    tsig = plant.file('key "k" { algorithm hmac-sha256; secret "@"; };')
    pgbouncer = {"consoles": [f"127.0.0.1:{free_port()}"], "user": "app", "databases": ["app"], "include": str(plant.directory / "ini")}
    routes = [
        {"dns": dns | {"provider": "cloudflare", "zone_id": "0" * 32, "url": url, "token_file": plant.file()}},
        {"dns": dns | {"provider": "powerdns", "name": "db2", "url": url, "api_key_file": plant.file()}},
        {"dns": dns | {"provider": "rfc2136", "name": "db3", "server": f"127.0.0.1:{free_port()}", "tsig_file": tsig}},
        *({"consul_service": {"name": name, **entry}} for name, entry in plant.both("cache", "token", {"url": url}).items()),
        {"kubernetes_service": {"name": "cache", "namespace": "shop", "url": url, "token_file": plant.file()}},
        {"pgbouncer": pgbouncer | {"password_file": plant.file()}},
        {"hook": {"on_elected": ["/bin/echo", "${SHOP_PASSWORD}"]}},
    ]
    keys = {
        "lease": {"ttl": "20s"},
        "follows_leader": routes,
        "backups": {"restic": {"repositories": [f"rest:{url}/"], "env_file": plant.file("RESTIC_PASSWORD=x\nRESTIC_REST_PASSWORD=@")}},
        "drills": {"client": {"host": "127.0.0.1", "port": redis_port, "password_file": plant.file()}},
        "remote_fence": {"http": {"url": f"{url}/off?key={plant.secret()}", **plant.headers()}},
    }
    channel = {"after": "1s", "events": ["*"]}
    sections = {
        "defaults": {"every": "4s", "timeout": "10s", "fall": 1},
        "checks": {name: {"on": ["r1"]} | check for name, check in checks(plant, url, redis_port).items()},
        "notifications": {
            "inline": channel | {"webhook": {"url": f"{url}/{plant.secret()}"}, "proxy": url.replace("//", f"//app:{plant.secret()}@")},
            "file": channel | {"webhook": {"url_file": plant.file(f"{url}/@"), **plant.headers()}},
            "apprise": {"urls_file": plant.file(f"{url.replace('http', 'json')}/@"), "events": ["job.failed"]},
        },
    }
    return keys, sections


def coordinators(plant: Planter, url: str) -> Tree:
    """Return a `coordination` section for each key that holds a secret."""
    connections = plant.both("consul", "token", {"url": url}) | plant.both("etcd", "password", {"url": url, "user": "quorate"})
    return {name: {name.removesuffix("-file"): connection} for name, connection in connections.items()}


def coordinator_configuration(plant: Planter, url: str, redis_port: int, directory: Path, coordination: Tree) -> Tree:
    """Return the configuration of an agent whose coordinator fails, with the keys that the Redis group cannot have."""
    sentinel = {"sentinels": [f"127.0.0.1:{redis_port}"], "master": "m", "redis": {"password": plant.secret()}}
    postgres = {
        "data_dir": str(directory / "data"),
        "socket_dir": str(directory),
        "pg_hba": [f'host all app 192.0.2.0/24 ldap ldapbindpasswd="{plant.secret()} x"'],
    }
    traefik = {"path": str(directory / "shop.yaml"), "service": "shop", "services": {"a": "a", "b": "b"}, "api": url, **plant.headers()}
    route = {"path": str(directory / "db.yaml"), "service": "db", "api": url, **plant.headers()}
    cloud = {"provider": "hetzner", "servers": {"b": 1}, "url": url, "token_file": plant.file()}
    vip = {"address": "192.0.2.100/32", "interface": "eth0", "mode": "cloud", "cloud": cloud}
    counts = {"prometheus": url, "requests": 'r{side="{side}"}[{window}]', "errors": 'e{side="{side}"}[{window}]', **plant.headers()}
    sentinels = plant.both("cache", "password", sentinel)
    return {
        "state_dir": str(directory / "state"),
        "coordination": coordination,
        "api": {"peer_key_file": plant.file(), "tokens_file": plant.file("tokens: [{name: a, roles: [read], token: @}]")},
        "nodes": {"a": {"address": "127.0.0.1", "api": f"127.0.0.1:{free_port()}"}, "b": {"api": f"127.0.0.1:{free_port()}"}},
        "checks": {"port": {"type": "tcp", "address": f"127.0.0.1:{redis_port}"}},
        "groups": {
            **{
                name: {"engine": "sentinel", "members": {"a": {"port": free_port()}}, "sentinel": entry}
                for name, entry in sentinels.items()
            },
            "main": {
                "engine": "postgres",
                "members": {"b": {}},
                "postgres": postgres,
                "follows_leader": [{"traefik_file": route}, {"vip": vip}],
            },
        },
        "traffic": {
            "shop": {
                "on": ["a"],
                "sides": {side: {"needs": ["port"]} for side in "ab"},
                "start": "a",
                "traefik_file": traefik,
                "counts": counts,
            }
        },
        "alerts": {"alertmanagers": [url], **plant.headers()},
        "remediations": {"fix": {"matchers": ["alertname=Down"], "node": "a", "steps": [{"webhook": {"url": url, **plant.headers()}}]}},
    }


def secret_keys(model: type[BaseModel]) -> Iterator[str]:
    """Yield the secret keys that this model and its subclasses declare."""
    if model.model_config.get("extra") == "forbid" and model.__module__.startswith(("agent.", "checks.", "actions.")):
        for name in vars(model).get("__annotations__", {}).keys() & model.model_fields.keys() - PUBLIC_FILES:
            if name.endswith("_file") or "Secret" in str(model.model_fields[name].annotation):
                yield f"{model.__module__}.{model.__name__}.{name}"
    for subclass in model.__subclasses__():
        yield from secret_keys(subclass)


def keys_in_use(value: object) -> Iterator[str]:
    if isinstance(value, BaseModel):
        yield from (f"{model.__module__}.{model.__name__}.{name}" for model in type(value).__mro__ for name, item in value if item)
        value = [*dict(value).values(), value.options if isinstance(value, CheckEntry) else None]
    for item in value.values() if isinstance(value, Mapping) else value if isinstance(value, list | tuple) else ():
        yield from keys_in_use(item)


async def quorate(file: Path, *arguments: str) -> str:
    command = (sys.executable, "-m", "agent", *arguments, "--config", file)
    result = await asyncio.to_thread(subprocess.run, command, capture_output=True, text=True, timeout=240, check=False)
    return result.stdout + result.stderr


async def fetch(address: str, path: str) -> str:
    with contextlib.suppress(aiohttp.ClientError):
        async with aiohttp.ClientSession() as session, session.get(f"http://{address}{path}") as response:
            return await response.text()
    return ""


async def make_redis_repeat_the_replication_password(group: RedisGroup) -> None:
    leader = await group.leader()
    hardened = max(name for name in NAMES if name != leader)
    with group.config_file(hardened).open("a") as configuration:
        configuration.write('\nrename-command CONFIG ""\n')
    group.kill(hardened)
    await eventually_async(lambda: group.facts(hardened), 60, "the server has restarted")
    await group.ask(hardened, "REPLICAOF", "127.0.0.1", free_port())  # so that its agent configures the replication again
    log = group.folder / f"agent.{hardened}.log"
    await eventually_async(lambda: "rejected CONFIG" in log.read_text(), 60, "the agent reports the error")


def install_plugin(directory: Path) -> None:
    (metadata := directory / "careless-1.0.dist-info").mkdir()
    (metadata / "METADATA").write_text("Metadata-Version: 2.1\nName: careless\nVersion: 1.0\n", encoding="ascii")
    (metadata / "entry_points.txt").write_text("[quorate.checks]\ncareless = careless:Careless\n", encoding="ascii")
    (directory / "careless.py").write_text(PLUGIN, encoding="ascii")


@pytest.mark.smoke
def test_every_secret_key_gets_a_marker(tmp_path: Path) -> None:
    plant = Planter(tmp_path / "input")
    url = "http://127.0.0.1:1"
    keys, sections = group_sections(plant, url, 1)
    del sections["checks"]["plugin"]
    RedisGroup(tmp_path / "redis-server", tmp_path, {}, keys, sections)
    trees = (coordinator_configuration(plant, url, 1, tmp_path, section) for section in coordinators(plant, url).values())
    texts = ((tmp_path / "quorate.yaml").read_text(), *map(yaml.safe_dump, trees))
    configurations = [parse(text, "file", {"SHOP_PASSWORD": "x"}) for text in texts]
    instances = [instance_of(group, node) for entry in configurations for group in entry.groups.values() for node in group.members]
    schema()  # imports every model
    expected = set(secret_keys(BaseModel))
    assert {"agent.configuration.sections.instances.Login.password", "actions.dns.powerdns.PowerDnsOptions.api_key_file"} < expected
    assert expected - set(keys_in_use([configurations, instances])) == set()


def has_logged_a_reply(supervisor, name, log):
    """An agent logs only the first failure of its coordinator. On a busy machine that can be a timeout, so it is then restarted."""
    text = log.read_text() if log.exists() else ""
    latest = text.rpartition("agent.started")[2]
    if "********" not in text and "no response within" in latest and "agent.stopped" not in latest:
        supervisor.send_signal(name, signal.SIGTERM)
    return "********" in text


@pytest.mark.slow
@pytest.mark.timeout(600)
@pytest.mark.smoke
async def test_no_secret_reaches_an_output_or_a_stored_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    plant = Planter(tmp_path / "input")
    install_plugin(plant.directory)
    monkeypatch.setenv("PYTHONPATH", str(plant.directory), prepend=os.pathsep)
    monkeypatch.setenv("SHOP_PASSWORD", plant.secret())
    monkeypatch.setenv("QUORATE_LOG_LEVEL", "debug")
    (folder := tmp_path / "g").mkdir()
    received: list[str] = []
    outputs: dict[str, str] = {}
    async with contextlib.AsyncExitStack() as stack:
        url = await stack.enter_async_context(repeating_server(received))
        redis = stack.enter_context(RedisServer(require_part("Redis"), settings={"rename-command": 'AUTH ""'}))
        redis.start()
        keys, sections = group_sections(plant, url, redis.port)
        group = await stack.enter_async_context(running_redis_group(require_part("Redis"), folder, keys=keys, sections=sections))
        agents = {folder / "quorate.yaml": group.api["r1"]}
        for name, section in coordinators(plant, url).items():
            tree = coordinator_configuration(plant, url, redis.port, folder / name, section)
            (file := plant.directory / f"{name}.yaml").write_text(yaml.safe_dump(tree))
            command = [sys.executable, "-m", "agent", "agent", "--config", str(file), "--node", "a"]
            group.supervisor.start(Program(name, command, folder / f"{name}.log"))
            agents[file] = tree["nodes"]["a"]["api"]
            await eventually_async(partial(has_logged_a_reply, group.supervisor, name, folder / f"{name}.log"))
        for key in ("redis-file", "plugin"):  # a rotation
            Path(sections["checks"][key].get("password_file") or sections["checks"][key]["token_file"]).write_text(plant.secret())
        await make_redis_repeat_the_replication_password(group)
        outputs["backup"] = await quorate(folder / "quorate.yaml", "backup", "setup", "cache")
        for file, address in agents.items():
            await eventually_async(lambda address=address: fetch(address, "/livez"), 60, "the agent responds")
            for path in (
                "/health",
                "/metrics",
                "/api/v1/status",
                "/api/v1/history/cache",
                *(f"/api/v1/checks/{name}" for name in sections["checks"]),
            ):
                outputs[f"{file.name} {path}"] = await fetch(address, path)
            outputs[f"{file.name} config show"] = await quorate(file, "config", "show")
        for command in (["check", "--output", "json"], ["status"]):
            outputs[command[0]] = await quorate(folder / "quorate.yaml", *command, "--node", "r1")
        await eventually_async(lambda: any("/?access_token=" in body for body in received), 60, "the failed check is notified")
    outputs["notifications"] = "\n".join(received)
    inputs = {"quorate.yaml", "password", *NAMES, *(f"{name}.conf" for name in NAMES)}
    stored = (path for path in folder.rglob("*") if path.is_file() and path.relative_to(folder).parts[0] not in inputs)
    outputs |= {str(path.relative_to(folder)): path.read_bytes().decode("utf-8", "replace") for path in stored}

    leaks = {name: match[0] for name, text in outputs.items() if (match := re.search(rf".{{0,80}}(?:{MARKER}|{PASSWORD}).{{0,4}}", text))}
    assert leaks == {}
    for name in ("query", "variable", "argument", "plugin", "redis", "redis-file", "traefik", "traefik-file", "consul", "consul-file"):
        assert "********" in outputs[f"quorate.yaml /api/v1/checks/{name}"], name
    for name in ("consul.log", "consul-file.log", "etcd.log", "etcd-file.log", "agent.r1.log", "coordination.sqlite", "notifications"):
        assert "********" in outputs[name] + outputs.get(f"{name}-wal", ""), name
