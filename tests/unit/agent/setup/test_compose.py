"""`quorate init --from compose.yaml` with Compose, but no Docker Engine: the checks that it chooses, and the files that it writes."""

import json
import shutil
from pathlib import Path

import pytest
import yaml

from agent.cli.init_compose import init_stack
from agent.cli.main import run
from agent.configuration.loader import load
from agent.setup.compose.catalogue import draft_checks
from agent.setup.compose.interpolation import interpolate
from agent.setup.compose.project import read_project
from agent.toolkit.errors import ConfigurationError
from tests.plugins.left_out import does_not_apply

STACK = Path(__file__).parents[3] / "lab/installation/containers/stack/compose.yaml"
pytestmark = pytest.mark.usefixtures("compose")


def init(file: Path) -> None:
    init_stack(read_project([file]), None, None, None, no_failover=False, apply=False)


@pytest.mark.parametrize(
    ("service", "expected"),
    [
        ({"image": "postgis/postgis:17", "environment": ["POSTGRES_PASSWORD=x", "PGPORT=5433"]}, "postgres 5433"),
        ({"image": "postgres", "environment": {"POSTGRES_PASSWORD_FILE": "/run/secrets/a"}, "secrets": ["a"]}, "postgres 5432"),
        ({"image": "postgres", "environment": {"POSTGRES_PASSWORD": "${UNSET_HERE}"}}, "tcp 5432"),
        ({"image": "postgres", "command": "sh -c 'while :; do pg_dump postgres; done'"}, "docker"),
        ({"image": "prometheuscommunity/postgres-exporter", "ports": ["9187:9187"]}, "tcp 9187"),
        ({"image": "valkey/valkey", "command": "valkey-server --port 6380"}, "redis 6380"),
        ({"image": "redis", "command": "redis-server /etc/unknown.conf"}, "tcp 6379"),
        ({"image": "bitnami/redis-sentinel"}, "sentinel 26379"),
        ({"build": ".", "image": "redis-sentinel", "ports": ["26380:26380"]}, "tcp 26380"),
        ({"image": "postgres", "environment": ["POSTGRES_PASSWORD"]}, "postgres 5432"),
        ({"image": "a", "expose": [9200], "healthcheck": {"test": "curl -s --fail localhost:9200/up || exit 1"}}, "http 9200"),
        ({"image": "traefik:v3", "command": ["--ping", "--api.insecure=true"]}, "traefik 8080"),
        (
            {"image": "a", "expose": [3000], "healthcheck": {"test": ["CMD", "wget", "-q", "--spider", "http://localhost:3000/up"]}},
            "http 3000",
        ),
        ({"image": "a", "expose": [3000], "healthcheck": {"test": "curl http://localhost:3000/"}}, "docker"),
        ({"image": "a", "expose": [3000], "healthcheck": {"test": "curl -f http://localhost:3000/ | grep ok"}}, "docker"),
        ({"image": "a", "healthcheck": {"test": "curl -f http://localhost:3000/"}}, "docker"),
        ({"image": "a", "ports": ["8000:3000"], "healthcheck": {"test": "node check.js"}}, "tcp 3000"),
        ({"image": "a", "ports": [9001, 9000], "healthcheck": {"test": "nc -z localhost:9000"}}, "docker"),
        ({"image": "a", "ports": ["1:9001", "2:9000"], "healthcheck": {"test": "curl localhost:9000 | grep ok"}}, "tcp 9000"),
        ({"image": "mysql", "healthcheck": {"test": "mysqladmin ping"}}, "tcp 3306"),
        ({"image": "mysql", "command": "--port=3307", "healthcheck": {"test": "mysqladmin ping"}}, "docker"),
        ({"image": "mongo", "command": "sh /backup.sh", "healthcheck": {"test": "test -e /done"}}, "docker"),
        ({"image": "a", "ports": ["53:53/udp", "127.0.0.1:8000:80"]}, "tcp 80"),
        ({"image": "a", "ports": ["80:80"], "network_mode": "host"}, "docker"),
    ],
)
def test_protocol_is_used_only_if_the_file_proves_how_to_speak_it(tmp_path: Path, service: dict, expected: str) -> None:
    (tmp_path / ".env").write_text("POSTGRES_PASSWORD=inherited\n")
    (tmp_path / "compose.yaml").write_text(json.dumps({"services": {"one": service}, "secrets": {"a": {"file": ".env"}}}))
    check = draft_checks(read_project([tmp_path / "compose.yaml"])).checks["one"]
    kind, _, port = expected.partition(" ")
    assert check["type"] == kind
    assert port in json.dumps(check)


def test_variables_of_a_dockerfile_or_a_script_are_expanded() -> None:
    text = "$A ${A} ${EMPTY:-d} ${EMPTY-d}|${NONE:-${A}} ${A:+x}${NONE:+x} $$A ${NONE}."
    assert interpolate(text, {"A": "a", "EMPTY": ""}) == "a a d |a x $A ."


@pytest.mark.extended
def test_second_run_keeps_the_users_edits_and_tokens_and_adds_new_services(tmp_path: Path) -> None:
    file = Path(shutil.copy(STACK, tmp_path))
    configuration = tmp_path / "quorate/quorate.yaml"
    init(file)
    assert (tmp_path / "quorate/secrets/db.service.password").read_text() == "it's $ecret\n"
    assert "$ecret" not in configuration.read_text() + (tmp_path / "compose.override.yaml").read_text()
    configuration.write_text(configuration.read_text().replace("proxy:80'", "proxy:81'") + "defaults: {every: 9s}  # ours\n")
    before = {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()}
    init(file)
    assert {path: path.read_bytes() for path in tmp_path.rglob("*") if path.is_file()} == before
    file.write_text(file.read_text().replace("services:\n", "services:\n  mail: {image: mail, expose: [25]}\n"))
    init(file)
    loaded = load(configuration, {})
    assert (loaded.defaults.every, loaded.checks["proxy"].options.address, loaded.checks["mail"].type) == (9, "proxy:81", "tcp")


def test_users_own_override_file_is_left_alone(tmp_path: Path) -> None:
    (tmp_path / "docker-compose.override.yml").write_text("services: {}\n")
    init(Path(shutil.copy(STACK, tmp_path)))
    assert (tmp_path / "docker-compose.override.yml").read_text() == "services: {}\n"
    assert [*yaml.safe_load((tmp_path / "compose.quorate.yaml").read_text())["services"]] == ["quorate"]
    assert not (tmp_path / "compose.override.yaml").exists()


def test_invalid_file_writes_nothing(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text("services:\n  web: {image: a\n")
    with pytest.raises(ConfigurationError, match=r"compose\.yaml config` fails in .*line \d"):
        init(tmp_path / "compose.yaml")
    assert [path.name for path in tmp_path.iterdir()] == ["compose.yaml"]


def test_files_of_compose_file_are_merged(tmp_path: Path) -> None:
    base = {"image": "postgres", "environment": ["POSTGRES_USER=shop", "PGPORT=1"], "command": ["sleep", "1"]}
    production = {"environment": {"PGPORT": "5433", "POSTGRES_PASSWORD": "x"}, "command": ["postgres"]}
    (tmp_path / "compose.yaml").write_text("services:\n  db: " + json.dumps(base))
    (tmp_path / "prod.yaml").write_text("services:\n  db: " + json.dumps(production))
    (tmp_path / ".env").write_text("COMPOSE_FILE=compose.yaml:prod.yaml:compose.quorate.yaml\n")
    project = read_project([tmp_path / "compose.yaml"])
    assert draft_checks(project).checks["db"]["dsn"] == "host=db port=5433 user=shop dbname=postgres"
    assert project.files.command_text == "docker compose -f compose.yaml -f prod.yaml -f compose.quorate.yaml"


@pytest.mark.parametrize(
    "variables",
    [
        "password: it$$s\nport: 5433\n",
        "A=it$$s\nB=5433\npassword=$A\nport=$B\n",
        "\ufeffpassword='it$s'\r\nexport port=5433 # ours\r\nTITLE='Bob\\'s shop'\r\nKEY=\"a\nCOMPOSE_FILE=b\"\r\n",
    ],
    ids=["colons", "references", "quotes"],
)
def test_environment_file_is_read_as_compose_reads_it(tmp_path: Path, variables: str) -> None:
    service = {"image": "postgres", "environment": {"POSTGRES_PASSWORD": "${password}", "PGPORT": "${port:-5432}"}}
    checks = checks_of(tmp_path, {"db": service}, {".env": variables})
    assert checks["db"]["dsn"] == "host=db port=5433 user=postgres dbname=postgres"
    assert (tmp_path / "quorate/secrets/db.service.password").read_text() == "it$s\n"


@pytest.mark.parametrize(("keys", "replicas"), [({}, 1), ({"scale": 0}, 0), ({"deploy": {"replicas": 0}}, 0), ({"scale": 3}, 3)])
def test_number_of_replicas_is_read(tmp_path: Path, keys: dict, replicas: int) -> None:
    (tmp_path / "compose.yaml").write_text(json.dumps({"services": {"one": {"image": "a", **keys}}}))
    assert read_project([tmp_path / "compose.yaml"]).services["one"].replicas == replicas


def test_without_compose_nothing_is_written(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture) -> None:
    monkeypatch.setenv("PATH", str(tmp_path))
    assert run(["init", "--from", shutil.copy(STACK, str(tmp_path))]) == 78
    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("`docker compose` is needed to read a Compose file")
    assert [path.name for path in tmp_path.iterdir()] == ["compose.yaml"]


def checks_of(directory: Path, services: dict, files: dict[str, str], volumes: dict | None = None) -> dict:
    for name, text in {
        **files,
        "compose.yaml": json.dumps({"services": services, "volumes": volumes or {}, "networks": {"other": {}}}),
    }.items():
        (directory / name).parent.mkdir(exist_ok=True)
        (directory / name).write_text(text)
    init(directory / "compose.yaml")
    return yaml.safe_load((directory / "quorate/quorate.yaml").read_text())["checks"]


@pytest.mark.parametrize(
    ("dockerfile", "build", "kind"),
    [
        ("\ufeff# syntax=docker/dockerfile:1\r\nfrom --platform=linux/amd64 \\\r\n  docker.io/postgres:16\r\n", {}, "postgres"),
        ("ARG BASE=python\nFROM ${BASE}:7 AS base\nFROM golang AS tools\nFROM base\n", {"args": {"BASE": "postgres"}}, "postgres"),
        ('FROM postgres AS db\nENTRYPOINT ["/my-entrypoint.sh"]\nCMD ["postgres"]\nFROM python\n', {"target": "db"}, "postgres"),
        ('FROM postgres\nCMD ["cron", "-f"]\n', {}, "docker"),
        ("FROM postgres AS client\nFROM python\n", {}, "docker"),
        ("FROM redis:7\nCOPY redis.conf /etc/redis/\nCMD redis-server /etc/redis/redis.conf\n", {}, "redis"),
    ],
)
def test_built_image_is_recognised_by_its_dockerfile(tmp_path: Path, dockerfile: str, build: dict, kind: str) -> None:
    service = {"build": {"context": "db", **build}, "image": "shop_production_db", "environment": {"POSTGRES_PASSWORD": "secret"}}
    assert (
        checks_of(tmp_path, {"db": service}, {"db/Dockerfile": dockerfile, "db/redis.conf": "requirepass secret\n"})["db"]["type"] == kind
    )


def test_each_https_host_gets_a_certificate_check_that_expects_trust_only_from_a_public_ca(tmp_path: Path) -> None:
    def router(rule: str, tls: dict) -> dict:
        return {"rule": rule, "entryPoints": ["web", "secure"], "tls": tls}

    settings = {
        "entryPoints": {"web": {"address": ":80"}, "secure": {"address": ":443"}},
        "providers": {"file": {"filename": "/etc/traefik/traefik.yml"}, "docker": {}},
        "certificatesResolvers": {"Staging": {"acme": {"caServer": "https://acme.example.test/"}}, "le": {"acme": {}}},
        "http": {"routers": {"a": router("Host(`a.test`) || Host(`b.test`)", {"certResolver": "le"}), "b": router("Host(`c.test`)", {})}},
    }
    labels = ["traefik.http.routers.d.rule=Host(`d.test`, `a.test`, `d.localhost`)", "traefik.http.routers.d.tls.certresolver=Staging"]
    files = {"Dockerfile": "FROM traefik:3.4\nCOPY ./proxy.yml /etc/traefik/traefik.yml\n", "proxy.yml": json.dumps(settings)}
    checks = checks_of(tmp_path, {"proxy": {"build": "."}, "web": {"image": "shop", "labels": labels}}, files)
    certificates = {check["names"][0]: (check["address"], check.get("verify", True)) for check in checks.values() if check["type"] == "tls"}
    assert certificates == {f"{name}.test": ("proxy:443", name in "ab") for name in "abcd"}
    assert [checks[f"{name}-route"]["url"] for name in "abd"] == ["https://proxy:443/"] * 3


def test_route_is_requested_through_each_traefik_that_serves_it(tmp_path: Path, capsys: pytest.CaptureFixture) -> None:
    def proxy(*options: str, network: str = "default") -> dict:
        return {"image": "traefik", "command": ["--entrypoints.secure.address=:443", *options], "networks": [network]}

    def app(name: str, entry_points: str, *labels: str) -> dict:
        router = {"rule": f"Host(`{name}.test`)", "entrypoints": entry_points, "tls.certresolver": "le"}
        return {"image": "shop", "labels": [*(f"traefik.http.routers.{name}.{key}={value}" for key, value in router.items()), *labels]}

    services = {
        "first": proxy("--providers.docker", "--certificatesresolvers.le.acme.tlschallenge"),
        "second": proxy("--providers.docker.exposedByDefault=false", "--entrypoints.office.address=:8443"),
        "public": proxy("--providers.docker.constraints=Label(`zone`, `public`) && !(Label(`a`, `b`) || LabelRegex(`zone`, `^x`))"),
        "old": proxy("--providers.docker.constraints=Tag(`web`)"),
        "static": proxy("--providers.file.filename=/routes.yml") | {"volumes": ["./routes.yml:/routes.yml"]},
        "unlinked": proxy("--providers.docker", network="other"),
        "shop": app("shop", "secure", "traefik.enable=true", "zone=public"),
        "admin": app("admin", "office", "traefik.enable=true"),
        "blog": app("blog", "secure"),
    }
    checks = checks_of(tmp_path, services, {"routes.yml": "http: {routers: {docs: {rule: 'Host(`docs.test`)', tls: {}}}}"})
    assert {name: (check["url"], check["requires"]) for name, check in checks.items() if "-route" in name} == {
        "shop-route": ("https://first:443/", ["first", "shop"]),
        "blog-route": ("https://first:443/", ["first", "blog"]),
        "shop-route-second": ("https://second:443/", ["second", "shop"]),
        "admin-route-second": ("https://second:8443/", ["second", "admin"]),
        "shop-route-public": ("https://public:443/", ["public", "shop"]),
        "docs-route-static": ("https://static:443/", ["static"]),
    }
    assert {name: (check["address"], check.get("verify", True)) for name, check in checks.items() if name.startswith("shop-test")} == {
        "shop-test-certificate": ("first:443", True),
        "shop-test-certificate-second": ("second:443", False),
        "shop-test-certificate-public": ("public:443", False),
    }
    remarks = capsys.readouterr().err.splitlines()
    assert [line.partition(" through ")[2] for line in remarks if line.startswith("blog: its routes")] == [
        "old, whose constraints were not understood",
        "public, whose constraints exclude it",
        "second, which requires the label traefik.enable=true",
        "static, which has no Docker provider",
        "unlinked, which is not on its network",
    ]
    assert "admin: the router admin is not checked through first, where its entry point was not found" in remarks


def test_each_file_system_of_a_database_is_checked(tmp_path: Path) -> None:
    services = {
        "db": {"image": "postgres:18", "volumes": ["data:/var/lib/postgresql", "./init:/docker-entrypoint-initdb.d"], "restart": "always"},
        "cache": {"image": "redis", "volumes": ["cache:/data"], "restart": "no", "ports": [6379]},
        "orders": {"image": "mysql", "volumes": ["nfs:/var/lib/mysql"]},
        "documents": {"image": "mongo", "volumes": ["./documents:/data/db"]},
    }
    checks = checks_of(tmp_path, services, {}, {"data": {}, "cache": {}, "nfs": {"driver_opts": {"type": "nfs"}}})
    paths = {name: check["path"] for name, check in checks.items() if check["type"] == "storage"}
    assert paths == {"docker-disk": "/var/lib/quorate", "orders-disk": "/mnt/orders", "documents-disk": "/mnt/documents"}
    volumes = yaml.safe_load((tmp_path / "compose.override.yaml").read_text())["services"]["quorate"]["volumes"]
    assert volumes[-2:] == ["./documents:/mnt/documents:ro", "nfs:/mnt/orders:ro"]


def test_service_that_a_provider_runs_is_not_monitored(tmp_path, capsys):
    services = {"cache": {"image": "redis", "restart": "always"}, "model": {"provider": {"type": "model"}}}
    try:
        checks = checks_of(tmp_path, services, {})
    except ConfigurationError as error:
        if "property provider is not allowed" not in str(error):
            raise
        does_not_apply("this version of Compose has no providers")
    assert [name for name in checks if "model" in name] == []
    assert "because a provider runs it" in " ".join("".join(capsys.readouterr()).split())


def test_socket_is_mounted_only_on_request_or_for_a_service_without_another_check(tmp_path: Path, capsys: pytest.CaptureFixture) -> None:
    services = {
        "cache": {"image": "redis", "restart": "always"},
        "web": {"image": "shop", "expose": [80], "deploy": {"replicas": 2}},
        "orders": {"image": "mysql", "healthcheck": {"test": "mysqladmin ping"}},
    }

    def outcome(*options: str) -> tuple[dict, bool, list[str]]:
        (tmp_path / "compose.yaml").write_text(json.dumps({"services": services}))
        assert run(["init", "--from", str(tmp_path / "compose.yaml"), *options]) == 0
        checks = yaml.safe_load((tmp_path / "quorate/quorate.yaml").read_text())["checks"]
        return (
            {name: check.get("requires") for name, check in checks.items() if check["type"] == "docker"},
            "docker.sock" in (tmp_path / "compose.override.yaml").read_text(),
            [line for line in capsys.readouterr().err.splitlines() if "socket" in line],
        )

    remark = (
        "containers: without --docker-socket, no check detects crash loops (cache), missing replicas (web) or failing healthchecks (orders)"
    )
    warning = "warning: the sidecar mounts Docker's socket, and can therefore control this host. These checks need it: "
    assert outcome() == ({}, False, [remark])
    added = {"cache-containers": None, "orders-containers": ["orders"], "web-containers": ["web"]}
    assert outcome("--docker-socket") == outcome() == (added, True, [warning + ", ".join(added)])
    shutil.rmtree(tmp_path / "quorate")
    services["worker"] = {"image": "shop", "restart": "always"}
    assert outcome() == ({"worker": None}, True, [remark, warning + "worker"])


PRIMARY = {"image": "postgres", "container_name": "shop-db", "environment": {"POSTGRES_USER": "shop", "POSTGRES_PASSWORD": "secret"}}


@pytest.mark.parametrize(
    ("service", "port", "role"),
    [
        ({"environment": {"PGHOST": "db"}, "command": ["bash", "-c", "pg_basebackup -D copy -R; exec postgres -D copy"]}, 5432, "standby"),
        (
            {"command": ["bash", "-c", "until pg_basebackup -Rp 1 -p 6000 \\\n --host=shop-db; do sleep 1; done\npostgres\n"]},
            5432,
            "standby",
        ),
        ({"entrypoint": "/clone.sh", "volumes": ["./clone.sh:/clone.sh"], "environment": {"FROM": "db"}}, 5433, "standby"),
        ({"command": "sh -c 'pg_basebackup -d postgres://copier@db/ -D copy; postgres -D copy'"}, 5432, None),
        (
            {"image": "bitnami/postgresql", "environment": ["POSTGRESQL_REPLICATION_MODE=slave", "POSTGRESQL_MASTER_HOST=db"]},
            5432,
            "standby",
        ),
    ],
)
def test_copy_of_a_postgres_is_checked_with_the_login_of_its_primary(tmp_path: Path, service: dict, port: int, role: str | None) -> None:
    script = '# pg_basebackup -h old\npg_basebackup -h "$FROM"\ntouch standby.signal\nexec gosu postgres postgres -p 5433\n'
    check = checks_of(tmp_path, {"copy": {"image": "postgres"} | service, "db": PRIMARY}, {"clone.sh": script})["copy"]
    assert (check["type"], check["level"], check.get("role")) == ("postgres", "deep", role)
    assert check["dsn"] == f"host=copy port={port} user=shop dbname=postgres"
    assert check["password_file"] == "/etc/quorate/secrets/db.service.password"


def test_backup_job_and_copy_of_an_unknown_server_get_no_login(tmp_path: Path) -> None:
    services = {
        "db": PRIMARY,
        "backup": {"image": "postgres", "command": "sh -c 'while sleep 9; do pg_basebackup -h db -U postgres -D /new -R; done'"},
        "copy": {"image": "postgres", "command": "sh -c 'pg_basebackup -h elsewhere -R; postgres'"},
    }
    checks = checks_of(tmp_path, services, {})
    assert (checks["backup"]["type"], checks["copy"]["type"]) == ("docker", "tcp")


def test_standby_whose_port_is_already_checked_gets_a_second_check(tmp_path: Path) -> None:
    services = {"db": PRIMARY, "copy": {"image": "postgres", "command": "sh -c 'pg_basebackup -h db -R; postgres'"}}
    checks_of(tmp_path, services | {"copy": {"image": "postgres"}}, {})
    checks = checks_of(tmp_path, services, {})
    assert checks["copy"] == {"type": "tcp", "address": "copy:5432"}
    assert (checks["copy-replication"]["role"], checks["copy-replication"]["requires"]) == ("standby", ["copy"])
    assert checks_of(tmp_path, services, {}) == checks


def test_only_a_service_that_shows_no_sign_of_running_for_long_may_exit(tmp_path: Path) -> None:
    signs = {"base": {}, "a": {"restart": "always"}, "b": {"ports": [80, 81]}, "c": {"healthcheck": {"test": "true"}}, "d": {"scale": 2}}
    checks = checks_of(tmp_path, {name: {"image": "shop"} | keys for name, keys in signs.items()}, {})
    assert {name: check.get("may_exit_within") for name, check in checks.items()} == dict.fromkeys("abcd") | {"base": "30s"}


def test_sentinel_whose_master_is_not_named_is_tested_beyond_liveness(tmp_path: Path) -> None:
    (tmp_path / "compose.yaml").write_text("services: {one: {image: redis, command: redis-server --sentinel}}")
    assert draft_checks(read_project([tmp_path / "compose.yaml"])).checks["one"] == {"type": "sentinel", "host": "one", "port": 26379}
