"""The client's ledger and sampler detect a lost row, a second writer, and the sampler's own delays."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from dataclasses import asdict, dataclass
from pathlib import Path

import pytest

from tests.lab.engines.postgres_template import copy_template
from tests.lab.measurement import measures
from tests.lab.measurement.postgres_client import Plan
from tests.polling import eventually
from tests.servers.postgres import PostgresServer, free_port, make_server_dir

pytestmark = pytest.mark.extended

ROOT = Path(__file__).resolve().parents[3]


@contextlib.contextmanager
def standalone_primary(bin_dir: Path) -> Iterator[PostgresServer]:
    """Run a primary from the template, without standbys."""
    directory = make_server_dir()
    server = PostgresServer(directory, free_port(), bin_dir)
    with server:
        copy_template(bin_dir, server.data_dir)
        (server.data_dir / "standby.signal").unlink()
        server.write_config()
        server.start()
        yield server
    shutil.rmtree(directory)


@dataclass
class RunningClient:
    """A running client process and its files."""

    directory: Path
    process: subprocess.Popen[bytes]

    def text(self, name: str) -> str:
        return (self.directory / name).read_text()

    def ledger(self) -> list[measures.AcknowledgedRow]:
        return measures.read_ledger(self.text("ledger"))

    def samples(self) -> measures.Samples:
        return measures.read_samples(self.text("samples"))

    def stop(self) -> None:
        assert self.process.stdin is not None
        self.process.stdin.close()
        assert self.process.wait(10) == 0


@contextlib.contextmanager
def client(directory: Path, plan: Plan) -> Iterator[RunningClient]:
    (directory / "plan.json").write_text(json.dumps(asdict(plan)))
    command = [sys.executable, "-m", "tests.lab.measurement.postgres_client", str(directory / "plan.json")]
    process = subprocess.Popen(command, stdin=subprocess.PIPE, cwd=ROOT)
    try:
        eventually((directory / "notes").exists, 10, "the client runs")
        yield RunningClient(directory, process)
    finally:
        process.kill()
        assert process.stdin is not None
        process.stdin.close()
        process.wait(10)


def conninfo(server: PostgresServer, options: str = "") -> str:
    return f"{server.dsn('plain')} sslmode=disable gssencmode=disable" + (f" options='{options}'" if options else "")


def local_commit_conninfo(server: PostgresServer) -> str:
    return conninfo(server, "-c synchronous_commit=local")


def test_acknowledged_rows_are_in_the_ledger_and_in_the_table(tmp_path: Path, postgres_bin: Path) -> None:
    with standalone_primary(postgres_bin) as server, client(tmp_path, Plan(str(tmp_path), (conninfo(server),))) as running:
        eventually(lambda: len(running.ledger()) >= 20, 10, "acknowledged rows")
        running.stop()
        present_ids = frozenset(int(line) for line in server.psql("SELECT id FROM lab_ledger").split())
        assert measures.lost_rows(running.ledger(), present_ids) == []
        assert [row.row_id for row in running.ledger()] == sorted(row.row_id for row in running.ledger())


def test_lost_row_is_detected(tmp_path: Path, postgres_bin: Path) -> None:
    """As in an asynchronous failover, the old primary has acknowledged rows that the new one never received."""
    with standalone_primary(postgres_bin) as old, standalone_primary(postgres_bin) as new:
        new.stop()  # otherwise a single timeout would move the client there too early
        with client(tmp_path, Plan(str(tmp_path), (conninfo(old), conninfo(new)))) as running:
            eventually(lambda: len(running.ledger()) >= 5, 10, "rows on the old primary")
            old.kill()
            killed_ns = time.clock_gettime_ns(time.CLOCK_BOOTTIME)
            new.start()
            eventually(lambda: running.ledger()[-1].sent_ns > killed_ns, 10, "rows on the new primary")
            running.stop()
        present_ids = frozenset(int(line) for line in new.psql("SELECT id FROM lab_ledger").split())
        ledger = running.ledger()
        lost = measures.lost_rows(ledger, present_ids)
        assert lost == [row.row_id for row in ledger[: len(lost)]]
        assert 5 <= len(lost) < len(ledger)
        assert 0 < measures.outage_s(ledger, ledger[len(lost) - 1].at_ns - 1, ledger[-1].at_ns) < 5


def test_a_commit_with_a_warning_is_not_acknowledged(tmp_path: Path, postgres_bin: Path) -> None:
    with standalone_primary(postgres_bin) as server:
        server.psql("CREATE FUNCTION warn() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE WARNING 'beware'; RETURN NEW; END $$")
        server.psql("CREATE TRIGGER warn BEFORE INSERT ON lab_ledger FOR EACH ROW WHEN (NEW.id % 2 = 0) EXECUTE FUNCTION warn()")
        with client(tmp_path, Plan(str(tmp_path), (conninfo(server),))) as running:
            eventually(lambda: len(running.ledger()) >= 5, 10, "rows without a warning")
        assert all(row.row_id % 2 for row in running.ledger())
        assert "WARNING: beware" in running.text("notes")


def test_commit_that_waits_for_a_missing_standby_times_out_but_member_is_writable(tmp_path: Path, postgres_bin: Path) -> None:
    with (
        standalone_primary(postgres_bin) as server,
        client(tmp_path, Plan(str(tmp_path), (conninfo(server),), {"a": local_commit_conninfo(server)})) as running,
    ):
        eventually(lambda: len(running.ledger()) >= 5, 10, "rows")
        server.psql("ALTER SYSTEM SET synchronous_standby_names = 'nobody'")
        server.psql("SELECT pg_reload_conf()")
        eventually(lambda: "no answer while asking" in running.text("notes"), 10, "the statement times out after 200 ms")
        offset = len(running.text("samples"))
        description = "a member that commits locally is writable, even without acknowledgements"
        eventually(lambda: running.text("samples")[offset:].rpartition("ended a")[2].count("took a") > 10, 10, description)
        running.stop()


def test_second_primary_is_measured_as_an_overlap(tmp_path: Path, postgres_bin: Path) -> None:
    with ExitStack() as stack:
        first = stack.enter_context(standalone_primary(postgres_bin))
        second = stack.enter_context(standalone_primary(postgres_bin))
        running = stack.enter_context(
            client(tmp_path, Plan(str(tmp_path), members={"one": local_commit_conninfo(first), "other": local_commit_conninfo(second)}))
        )
        eventually(lambda: measures.overlap_s(running.samples()) > 0.3, 10, "two primaries for 0.3 s")
        first.kill()
        eventually(lambda: "ended one" in running.text("samples"), 10, "one of them is gone")
        overlap_s = measures.overlap_s(running.samples())
        count = running.text("samples").count("took other")
        eventually(lambda: running.text("samples").count("took other") > count + 10, 10, "the other primary still accepts writes")
        assert measures.overlap_s(running.samples()) == overlap_s
        running.stop()
    assert measures.blind_s(running.samples()) < 1


def test_a_standby_is_not_writable_and_leaves_no_errors_in_its_log(tmp_path: Path, postgres_bin: Path) -> None:
    with standalone_primary(postgres_bin) as server:
        server.stop()
        (server.data_dir / "standby.signal").touch()
        server.start()
        with client(tmp_path, Plan(str(tmp_path), members={"a": local_commit_conninfo(server)})) as running:
            eventually(
                lambda: int(server.psql("SELECT count(*) FROM pg_stat_activity WHERE usename = 'plain'")) == 1,
                10,
                "the sampler has connected",
            )
            running.stop()
        assert running.samples().spans == {}
        assert "ERROR" not in server.log()


def test_sampler_restarted_after_a_power_cut_ends_the_unfinished_writable_period(tmp_path: Path, postgres_bin: Path) -> None:
    (tmp_path / "samples").write_text("took a 1 2\n")
    with (
        standalone_primary(postgres_bin) as server,
        client(tmp_path, Plan(str(tmp_path), members={"a": local_commit_conninfo(server)})) as running,
    ):
        eventually(lambda: running.text("samples").count("took a") > 1, 10, "a sample after the boot")
        running.stop()
    assert running.samples().spans["a"][0] == measures.Span(1, 2, 1, 2)


def test_frozen_sampler_reports_how_long_it_took_no_samples(tmp_path: Path, postgres_bin: Path) -> None:
    with (
        standalone_primary(postgres_bin) as server,
        client(tmp_path, Plan(str(tmp_path), members={"a": local_commit_conninfo(server)})) as running,
    ):
        eventually(lambda: running.text("samples").count("took") > 5, 10, "samples")
        os.kill(running.process.pid, signal.SIGSTOP)
        time.sleep(0.5)
        os.kill(running.process.pid, signal.SIGCONT)
        eventually(lambda: measures.blind_s(running.samples()) > 0.3, 10, "the delay is recorded")
        running.stop()


@pytest.mark.parametrize("stopped_ms", [0, 50])
def test_short_delay_does_not_count_as_blind_time(tmp_path: Path, stopped_ms: int) -> None:
    samples = measures.read_samples(f"late {stopped_ms * 1_000_000} 1\n")
    assert measures.blind_s(samples) == 0
    assert not list(tmp_path.iterdir())
