import ctypes
import os
import signal
import socket
import stat
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

import pytest

from agent.watchdog.process_access import inspect
from tests.servers import postgres
from tests.servers.postgres import (
    OS_USER,
    PASSWORDS,
    PostgresFailed,
    PostgresServer,
    chown_to_os_user,
    find_bin_dir,
    free_port,
    major_version,
    make_server_dir,
    processes_in,
    pypi_bin_dir,
    usable_bin_dir,
    wait_until,
)

PROGRAMS = {
    "postgres": 'if [ "$1" = --single ]; then cat; else echo "postgres (PostgreSQL) 15.3 (Debian)"; fi',
    "initdb": "exit 0",
    "pg_ctl": 'echo "said: $*"; echo "no" >&2; exit 3',
    "psql": 'env | grep -c "^PG"; echo " $LC_ALL "',
    "slow": "sleep 30",
}


@pytest.fixture
def bin_dir(program_dir: Path) -> Path:
    """A directory of shell scripts that imitate the Postgres programs."""
    for name, text in PROGRAMS.items():
        (program_dir / name).write_text(f"#!/bin/sh\n{text}\n")
        (program_dir / name).chmod(0o755)
    return program_dir


@pytest.fixture
def server(bin_dir: Path) -> Iterator[PostgresServer]:
    with PostgresServer(bin_dir=bin_dir) as new_server:
        new_server.data_dir.mkdir()
        chown_to_os_user(new_server.data_dir)
        yield new_server


@contextmanager
def sleeping_processes(directory: Path, count: int) -> Iterator[list[int]]:
    running = [subprocess.Popen(["/bin/sleep", "60"], cwd=directory) for _ in range(count)]
    try:
        yield [process.pid for process in running]
    finally:
        for process in running:
            process.kill()
            process.wait()


# ---------------------------------------------------------------------------------------------------- ports and binaries


def test_free_port_never_returns_the_same_port_twice() -> None:
    """Regression test: two members of a group were given the same port before either was listening."""
    ports = [free_port() for _ in range(500)]
    assert len(set(ports)) == len(ports)


def test_free_port_is_below_the_ephemeral_range() -> None:
    lowest = int(Path("/proc/sys/net/ipv4/ip_local_port_range").read_text(encoding="ascii").split()[0])
    assert max(free_port() for _ in range(100)) < lowest


def test_free_port_can_be_bound() -> None:
    with socket.socket() as listener:
        listener.bind(("127.0.0.1", free_port()))


def test_pg_bin_environment_variable_takes_precedence(bin_dir: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PG_BIN", str(bin_dir))
    assert find_bin_dir.__wrapped__() == bin_dir


def test_major_version_is_parsed_from_the_version_output(bin_dir: Path) -> None:
    assert major_version(bin_dir) == "15"


def test_pypi_bin_dir_is_none_if_the_package_is_not_installed() -> None:
    assert pypi_bin_dir("pginstall-of-no-version") is None


def test_installation_that_the_server_user_cannot_access_is_copied(program_dir: Path) -> None:
    install = program_dir / "site-packages" / "pg" / "pginstall"
    (install / "bin").mkdir(parents=True)
    (install / "bin" / "postgres").write_text("#!/bin/sh\ncat ../../pg.libs/words 2>/dev/null; exit 0\n")
    (install / "bin" / "postgres").chmod(0o755)
    (program_dir / "site-packages" / "pg.libs").mkdir()
    (program_dir / "site-packages" / "pg.libs" / "words").write_text("x")
    program_dir.chmod(0o700)
    usable = usable_bin_dir.__wrapped__(install / "bin")
    if OS_USER is None:
        assert usable == install / "bin"
        return
    assert usable != install / "bin"
    assert (usable / "postgres").exists()
    assert (usable.parent.parent.parent / "pg.libs" / "words").exists(), "the package's libraries are copied too"


def test_missing_postgres_error_explains_how_to_get_it(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(postgres, "find_bin_dir", lambda: None)
    with pytest.raises(PostgresFailed, match="set PG_BIN, or install"):
        PostgresServer()


# ---------------------------------------------------------------------------------------------------- running programs


def test_program_runs_without_the_callers_pg_environment_variables(server: PostgresServer, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PGHOST", "elsewhere")
    assert server.run("psql") == "0\n C \n"
    assert server.run("psql", environment={"PGPASSWORD": "x"}).startswith("1\n")
    assert server.psql("SELECT 1") == "0\n C"
    assert server.run("postgres", "--single", text="SELECT 1;\n") == "SELECT 1;\n"


def test_error_of_a_failed_program_includes_its_output(server: PostgresServer) -> None:
    with pytest.raises(PostgresFailed, match=r"^pg_ctl start now failed \(3\): said: start now and then\nno$"):
        server.run("pg_ctl", "start", "now", "and", "then")


def test_program_that_runs_too_long_times_out(server: PostgresServer) -> None:
    with pytest.raises(PostgresFailed, match=r"^slow a timed out after 0.1 s$"):
        server.run("slow", "a", timeout_s=0.1)


def test_error_of_a_failed_start_includes_the_server_log(server: PostgresServer) -> None:
    server.log_file.write_text("FATAL: no room\n")
    with pytest.raises(RuntimeError, match=r"pg_ctl start -w failed \(3\)[\s\S]*FATAL: no room"):
        server.start()


def test_wait_until_returns_on_success_and_raises_on_timeout(monkeypatch: pytest.MonkeyPatch) -> None:
    results = iter([0, "", "yes"])
    wait_until(lambda: next(results), "it is so")
    monkeypatch.setattr("time.sleep", lambda _: None)
    with pytest.raises(PostgresFailed, match=r"^timed out after 0.05 s waiting until the sky falls$"):
        wait_until(lambda: False, "the sky falls", 0.05)


# ---------------------------------------------------------------------------------------------------- files


def test_server_uses_its_own_temporary_directory_and_removes_it_on_close(bin_dir: Path) -> None:
    with PostgresServer(bin_dir=bin_dir, settings={"work_mem": "8MB", "fsync": "on"}) as server:
        assert OS_USER is None or server.directory.stat().st_mode & stat.S_IROTH, "the server's OS user can access the directory"
        server.data_dir.mkdir()
        server.write_config()
        settings = dict(line.split(" = ") for line in server.config_file.read_text().splitlines())
        assert (settings["work_mem"], settings["fsync"], settings["port"]) == ("'8MB'", "'on'", f"'{server.port}'")
        assert settings["listen_addresses"] == "'127.0.0.1'"
        assert server.config_file.parent == server.directory != server.data_dir
        assert server.dsn("plain") == f"host=127.0.0.1 port={server.port} user=plain password={PASSWORDS['plain']} dbname=postgres"
        assert server.dsn("plain", database=None).endswith(f"password={PASSWORDS['plain']}")
        assert server.socket_dsn() == f"host={server.socket_dir} port={server.port} user=postgres dbname=postgres"
        assert server.log() == ""
    assert not server.directory.exists()


def test_supplied_directory_is_kept_and_the_config_can_be_in_the_data_directory(bin_dir: Path) -> None:
    directory = make_server_dir("q-unit-")
    with PostgresServer(directory, bin_dir=bin_dir, config_inside=True) as server:
        server.data_dir.mkdir()
        server.write_config()
        assert server.config_file == server.data_dir / "postgresql.conf"
    assert (directory.exists(), server.data_dir.exists()) == (True, False)
    server.socket_dir.rmdir()
    directory.rmdir()


def test_follow_replaces_primary_conninfo_and_creates_standby_signal(server: PostgresServer, bin_dir: Path) -> None:
    auto_conf = server.data_dir / "postgresql.auto.conf"
    auto_conf.write_text("work_mem = '1MB'\nprimary_conninfo = 'host=old'\n")
    with PostgresServer(bin_dir=bin_dir) as primary:
        server.follow(primary, name="pg2")
        conninfo = primary.dsn("replicator", database=None)
    assert auto_conf.read_text() == f"work_mem = '1MB'\nprimary_conninfo = '{conninfo} application_name=pg2'\n"
    assert (server.data_dir / "standby.signal").exists()


# ---------------------------------------------------------------------------------------------------- processes


def test_processes_are_found_by_their_working_directory(server: PostgresServer) -> None:
    assert server.processes() == processes_in(server.data_dir) == ()
    with sleeping_processes(server.data_dir, 3) as pids, sleeping_processes(server.directory, 1):
        (server.data_dir / "postmaster.pid").write_text(f"{pids[1]}\n")
        assert server.pid() == pids[1]
        assert server.processes() == (pids[1], pids[0], pids[2])
        os.kill(pids[1], signal.SIGKILL)
        os.waitid(os.P_PID, pids[1], os.WEXITED | os.WNOWAIT)
        assert server.pid() is None, "a zombie does not count as running"
        assert server._zombie_pid() == pids[1]
        assert server.processes() == (pids[0], pids[2])


@pytest.mark.parametrize("content", ["", "none\n", "{own}\n"])
def test_pid_file_that_is_invalid_or_names_another_process_is_ignored(server: PostgresServer, content: str) -> None:
    (server.data_dir / "postmaster.pid").write_text(content.format(own=os.getpid()))
    assert server.pid() is None
    assert server._zombie_pid() is None
    server.signal_postmaster(signal.SIGKILL)
    server.stop()


def test_kill_ends_all_of_the_servers_processes_and_no_others(server: PostgresServer) -> None:
    with sleeping_processes(server.data_dir, 2) as server_pids, sleeping_processes(server.directory, 1) as other_pids:
        server.kill()
        assert processes_in(server.data_dir) == ()
        assert processes_in(server.directory) == tuple(other_pids)
        assert set(server_pids).isdisjoint(other_pids)


# ---------------------------------------------------------------------------------------------------- shared memory


@contextmanager
def shared_memory_segment() -> Iterator[tuple[int, int]]:
    """Yield the key and ID of a SysV shared memory segment like the one that a killed Postgres leaves behind."""
    libc = ctypes.CDLL(None)
    key = 0x51000000 | os.getpid() & 0xFFFF
    segment_id = libc.shmget(key, 4096, 0o1600)
    assert segment_id >= 0
    try:
        yield key, segment_id
    finally:
        libc.shmctl(segment_id, 0, None)


def has_segment(segment_id: int) -> bool:
    return any(row.split()[1] == str(segment_id) for row in Path("/proc/sysvipc/shm").read_text().splitlines()[1:])


@pytest.mark.extended
def test_shared_memory_files_of_a_real_server_are_removed_on_close(postgres_bin: Path) -> None:
    with PostgresServer(bin_dir=postgres_bin) as real_server:
        real_server.initdb()
        real_server.start()
        mapped = [line.split() for line in inspect(real_server.pid(), "maps", lambda path: Path(path).read_text()).splitlines()]
        shared = [Path(columns[5]) for columns in mapped if columns[1] == "rw-s" and columns[-1] != "(deleted)"]
        assert shared
    assert not [file for file in shared if file.exists()]


def test_shared_memory_segment_of_a_killed_server_is_freed(server: PostgresServer) -> None:
    with shared_memory_segment() as (key, segment_id):
        (server.data_dir / "postmaster.pid").write_text("1\n" * 6 + f"  {key}   {segment_id}\nready\n")
        server._free_shared_memory()
        assert not has_segment(segment_id)


@pytest.mark.parametrize("line", ["{other} {identity}", "{key} 999999", "", "x y"])
def test_shared_memory_segment_that_does_not_match_the_pid_file_is_kept(server: PostgresServer, line: str) -> None:
    with shared_memory_segment() as (key, segment_id):
        text = line.format(key=key, other=key + 1, identity=segment_id)
        (server.data_dir / "postmaster.pid").write_text("1\n" * 6 + f"{text}\n")
        server._free_shared_memory()
        assert has_segment(segment_id)
