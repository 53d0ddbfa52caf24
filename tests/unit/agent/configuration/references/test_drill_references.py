from collections.abc import Callable

import pytest

from agent.configuration.effective import effective_configuration
from agent.configuration.loader import parse

SECTIONS = {
    "postgres": "postgres: {socket_dir: /run/x, data_dir: /srv/x}",
    "redis": "redis: {data_dir: /srv/x, config_file: /etc/x}",
    "service": "service: {runs: everywhere}",
    "sentinel": "sentinel: {sentinels: ['127.0.0.1:26379']}",
}
WEEKLY = "schedule: '0 10 * * 2'"


def config_text(engine: str, keys: str, coordination: str = "consul: {}") -> str:
    nodes = "nodes: {a: {address: 192.0.2.1, api: '192.0.2.1:8480'}, b: {address: 192.0.2.2, api: '192.0.2.2:8480'}}"
    group = f"engine: {engine}, members: {{a: {{}}, b: {{}}}}, {SECTIONS[engine]}, {keys}"
    return f"coordination: {{{coordination}}}\n{nodes}\ngroups: {{main: {{{group}}}}}\n"


@pytest.mark.parametrize(
    ("engine", "keys", "error_path"),
    [
        ("postgres", "drills: {only_while: ha}", "drills.only_while"),
        ("postgres", f"drills: {{restore: {{{WEEKLY}}}}}", "drills.restore"),
        ("postgres", f"drills: {{kill: {{{WEEKLY}}}}}, durability: async", "drills.kill.schedule"),
        ("postgres", f"drills: {{kill: {{{WEEKLY}}}}}", None),
        ("postgres", "drills: {client: {dsn: 'host=a,b user=drill'}}", None),
        ("postgres", "drills: {client: {dsn: 'user=drill password=hunter2'}}", "drills.client.dsn"),
        ("postgres", "drills: {client: {dsn: 'host=a port=0 password=hunter2'}}", "drills.client.dsn"),
        ("postgres", "drills: {client: {dsn: 'host=a,b,c port=1,2'}}", "drills.client.dsn"),
        ("postgres", "drills: {client: {dsn: hunter2}}", "drills.client.dsn"),
        ("postgres", "drills: {client: {host: db}}", "drills.client.host"),
        ("postgres", "drills: {client: {}}", "drills.client"),
        ("postgres", "objectives: {failover: {rto: 0s}}", "objectives.failover.rto"),
        ("redis", f"drills: {{kill: {{{WEEKLY}, allow_data_loss: true}}, client: {{host: cache, port: 1}}}}", None),
        ("redis", "drills: {restore: {sql: x}}, backups: {restic: {repositories: [/r], env_file: /e}}", "drills.restore.sql"),
        ("redis", "drills: {client: {host: 'cache:1'}}", "drills.client.host"),
        ("service", f"drills: {{kill: {{{WEEKLY}}}}}", "drills"),
        ("service", f"drills: {{kill: {{{WEEKLY}}}, client: {{url: 'https://[::1]:8443/up'}}}}", None),
        ("service", "drills: {client: {url: 'http://me@app/'}}", "drills.client.url"),
        ("service", "drills: {client: {url: 'http://app:x/'}}", "drills.client.url"),
        ("sentinel", "drills: {kill: {}}", "drills.kill"),
        ("sentinel", f"drills: {{switchover: {{{WEEKLY}}}, client: {{host: cache}}}}", None),
    ],
)
def test_drill_that_could_never_run_is_reported_as_a_single_error(
    problems: Callable[[str], tuple[str, ...]], engine: str, keys: str, error_path: str | None
) -> None:
    errors = problems(config_text(engine, keys))
    assert [problem.split(": ")[1] for problem in errors] == ([] if error_path is None else [f"groups.main.{error_path}"])
    assert "hunter2" not in "".join(errors)


def test_hosts_that_share_no_coordinator_cannot_share_a_schedule(problems: Callable[[str], tuple[str, ...]]) -> None:
    (problem,) = problems(
        config_text("sentinel", f"drills: {{switchover: {{{WEEKLY}}}, client: {{host: cache}}}}", "local: {path: /srv/c}")
    )
    assert problem.split(": ")[1] == "groups.main.drills.switchover.schedule"


@pytest.mark.parametrize(
    ("keys", "rpo_s"), [("durability: sync", 0), ("durability: async", 5), ("objectives: {failover: {rpo: 0s}}", 0)], ids=str
)
def test_the_default_rpo_depends_on_the_durability(keys: str, rpo_s: float) -> None:
    group = parse(config_text("postgres", keys), "f", {}).groups["main"]
    assert group.objectives.failover.rpo_s(group.durability) == rpo_s


def test_a_password_in_the_connection_string_is_never_shown() -> None:
    configuration = parse(config_text("postgres", "drills: {client: {dsn: 'host=a password=hunter2'}}"), "f", {})
    assert "hunter2" not in f"{configuration!r} {effective_configuration(configuration)}"
