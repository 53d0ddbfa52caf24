import json
import subprocess
import sys
from pathlib import Path

import pytest
from pydantic import BaseModel, ValidationError

from actions.proxies.consul_service import ConsulServiceOptions
from actions.proxies.haproxy import HAProxyOptions
from actions.proxies.options import EndpointOptions
from actions.proxies.pgbouncer_options import PgBouncerOptions
from actions.proxies.traefik import TraefikConsulOptions, TraefikFileOptions
from agent.configuration.schema import field_docstrings

ROOT = Path(__file__).parents[4]
VALID_OPTIONS: dict[type[EndpointOptions], dict[str, object]] = {
    HAProxyOptions: {"sockets": ["/run/haproxy/admin.sock", "[2001:db8::1]:9999"], "backend": "pg-main"},
    ConsulServiceOptions: {"name": "pg-main", "url": "https://[2001:db8::1]:8501/", "token_file": "/etc/quorate/consul.token"},
    TraefikConsulOptions: {"service": "db"},
    TraefikFileOptions: {"service": "db", "path": "/etc/traefik/dynamic/db.yaml", "load_balancer": {"healthCheck": {"path": "/"}}},
    PgBouncerOptions: {"consoles": ["127.0.0.1:6432"], "databases": ["app"], "include": "/etc/pgbouncer/leader.ini"},
}
KINDS = pytest.mark.parametrize("kind", VALID_OPTIONS, ids=lambda kind: kind.__name__)


@KINDS
def test_options_round_trip_through_json(kind: type[BaseModel]) -> None:
    options = kind.model_validate(VALID_OPTIONS[kind])  # type: ignore[index]
    assert json.loads(options.model_dump_json())["timeout"] == "2s"
    assert kind.model_validate_json(options.model_dump_json()) == options


@KINDS
def test_every_option_is_documented(kind: type[BaseModel]) -> None:
    assert kind.model_fields.keys() <= field_docstrings(kind).keys()
    assert kind.model_json_schema()["properties"]["timeout"]["type"] == "string"


@pytest.mark.parametrize(("text", "seconds"), [("500ms", 0.5), ("2s", 2.0), ("1.5m", 90.0)])
def test_durations_have_a_unit(text: str, seconds: float) -> None:
    assert HAProxyOptions.model_validate({**VALID_OPTIONS[HAProxyOptions], "timeout": text}).timeout == seconds


@pytest.mark.parametrize(
    ("kind", "invalid", "message"),
    [
        (HAProxyOptions, {"timeout": 5}, "a duration with a unit"),
        (HAProxyOptions, {"timeout": "5 parsecs"}, "a duration with a unit"),
        (HAProxyOptions, {"timeout": "0s"}, "greater than 0"),
        (HAProxyOptions, {"sockets": []}, "at least 1 item"),
        (HAProxyOptions, {"sockets": ["haproxy"]}, "HOST:PORT or the path of a socket"),
        (HAProxyOptions, {"sockets": ["192.0.2.1:99999"]}, "HOST:PORT or the path of a socket"),
        (HAProxyOptions, {"backend": "a;b"}, "should match pattern"),
        (HAProxyOptions, {"servers": {"pg1": "a b"}}, "should match pattern"),
        (HAProxyOptions, {"weight": 0}, "greater than or equal to 1"),
        (HAProxyOptions, {"sokets": 1}, "Extra inputs"),
        (ConsulServiceOptions, {"token_file": "token"}, "an absolute path"),
        (ConsulServiceOptions, {"url": "127.0.0.1:8500"}, "only a scheme, host and port"),
        (ConsulServiceOptions, {"url": "http://user:pw@a:8500"}, "only a scheme, host and port"),
        (ConsulServiceOptions, {"url": "http://a:99999"}, "only a scheme, host and port"),
        (ConsulServiceOptions, {"name": "db.main"}, "should match pattern"),
        (ConsulServiceOptions, {"name": "a" * 64}, "should match pattern"),
        (TraefikConsulOptions, {"epoch_root": "traefik-epochs"}, "Traefik would read it"),
        (TraefikConsulOptions, {"service": "a/b"}, "should match pattern"),
        (TraefikConsulOptions, {"root": "/traefik"}, "should match pattern"),
        (TraefikConsulOptions, {"protocol": "udp"}, "'http', 'https' or 'tcp'"),
        (TraefikFileOptions, {"path": "/etc/traefik/db.json"}, r"ends in \.yaml"),
        (PgBouncerOptions, {"include": None}, "exactly one of prepared and include"),
        (PgBouncerOptions, {"prepared": "/etc/pgbouncer/{node}.ini"}, "exactly one of prepared and include"),
        (PgBouncerOptions, {"include": None, "prepared": "/etc/pgbouncer/leader.ini"}, "path that contains"),
        (PgBouncerOptions, {"settings": {"other": "x"}}, "`databases`: other"),
        (PgBouncerOptions, {"settings": {"app": "x\n[pgbouncer]"}}, "should match pattern"),
        (PgBouncerOptions, {"settings": {"app": "dbname=app password=hunter2"}}, "without a password"),
        (PgBouncerOptions, {"databases": ['a"b']}, "should match pattern"),
        (PgBouncerOptions, {"patience": "6s"}, "at most 5s"),
    ],
)
def test_invalid_value_is_rejected_with_an_explanation(kind: type[EndpointOptions], invalid: dict[str, object], message: str) -> None:
    with pytest.raises(ValidationError, match=message):
        kind.model_validate({**VALID_OPTIONS[kind], **invalid})


@pytest.mark.extended
def test_importing_the_options_loads_no_client_library() -> None:
    script = (
        "import sys, actions.proxies.options; print([name for name in ('aiohttp', 'asyncio', 'psycopg', 'ssl') if name in sys.modules])"
    )
    assert (
        subprocess.run([sys.executable, "-c", script], check=True, capture_output=True, text=True, cwd=ROOT, timeout=240).stdout == "[]\n"
    )
