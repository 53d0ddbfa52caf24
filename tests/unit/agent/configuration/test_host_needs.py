import os
import pwd
from pathlib import Path

import pytest

from agent.configuration.host_needs import missing_users_and_files, require_os_users
from agent.configuration.loader import parse
from agent.configuration.model import Configuration
from agent.toolkit.errors import ConfigurationError

EXISTING_USER = pwd.getpwuid(0).pw_name


@pytest.fixture
def secret(tmp_path: Path) -> Path:
    file = tmp_path / "secret"
    file.write_text("hunter2")
    file.chmod(0o600)
    return file


def make_config(base: str, *, extra: str = "", monitor: str = "", user: str = EXISTING_USER) -> Configuration:
    section = f"{{socket_dir: /run/postgresql, os_user: {user}, monitor: {{user: eye{monitor}}}}}"
    text = base.replace("{socket_dir: /run/postgresql}", section).replace("8482}\n", "8482}\n  eye: {api: 127.0.0.1:8483}\n")
    return parse(text + "    witnesses: [eye]\n" + extra, "f", {})


def test_unknown_os_user_is_an_error_on_members_only(base: str) -> None:
    config = make_config(base, user="postgrs")
    with pytest.raises(ConfigurationError) as caught:
        require_os_users(config, "pg1")
    assert caught.value.problems == ("groups.pg-main.postgres.os_user: system user postgrs does not exist on this host",)
    assert missing_users_and_files(config, "pg1") == caught.value.problems
    require_os_users(config, "eye")
    require_os_users(make_config(base), "pg1")


def test_witness_needs_only_the_monitor_password_files(base: str) -> None:
    config = make_config(
        base,
        monitor=", password_file: /none/monitor",
        extra="    remote_fence: {http: {url: 'http://192.0.2.9/', headers_file: /none/h}}\n",
    )
    witness_errors = missing_users_and_files(config, "eye")
    member_errors = missing_users_and_files(config, "pg1")
    assert witness_errors == tuple(
        f"groups.pg-main.members.{name}.monitor.password_file: cannot read /none/monitor: No such file or directory"
        for name in ("pg1", "pg2")
    )
    assert [line.split(": ")[0] for line in member_errors] == [
        "groups.pg-main.remote_fence.http.headers_file",
        "groups.pg-main.members.pg1.monitor.password_file",
    ]


@pytest.mark.timeout(20)
def test_a_named_pipe_is_refused_without_waiting_for_a_writer(base: str, tmp_path: Path) -> None:
    os.mkfifo(tmp_path / "pipe", 0o600)
    (line,) = missing_users_and_files(make_config(base, monitor=f", password_file: {tmp_path}/pipe"), "pg1")
    assert f"{tmp_path}/pipe: not a regular file" in line


def test_world_readable_secret_file_is_an_error(base: str, secret: Path) -> None:
    config = make_config(base, monitor=f", password_file: {secret}")
    assert missing_users_and_files(config, "pg1") == ()
    secret.chmod(0o644)
    (line,) = missing_users_and_files(config, "pg1")
    assert line.startswith(f"groups.pg-main.members.pg1.monitor.password_file: {secret} is accessible to all users")


def test_check_files_are_required_only_where_the_check_runs(base: str) -> None:
    check = "checks:\n  pg: {type: postgres, dsn: host=/run/postgresql, password_file: /none/p, on: [pg2]}\napi: {tokens_file: /none/t}\n"
    config = make_config(base, extra=check)
    assert [line.split(": ")[0] for line in missing_users_and_files(config, "pg1")] == ["api.tokens_file"]
    assert [line.split(": ")[0] for line in missing_users_and_files(config, "pg2")] == ["api.tokens_file", "checks.pg.password_file"]


def test_files_in_parameters_are_left_to_postgres(base: str, secret: Path) -> None:
    secret.chmod(0o644)
    parameters = f"{{socket_dir: /run/postgresql, parameters: {{ssl_cert_file: {secret}, ssl_key_file: certs/host.key}}}}"
    assert missing_users_and_files(parse(base.replace("{socket_dir: /run/postgresql}", parameters), "f", {}), "pg1") == ()
