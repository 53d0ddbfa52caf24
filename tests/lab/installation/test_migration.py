"""Runs the manual's migration scripts as written, against real Patroni, repmgr, Sentinel and keepalived."""

import json
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.install import needs
from tests.lab.installation.debian.hosts import DebianHosts, debian_hosts
from tests.lab.installation.debian.manual import manual_script
from tests.lab.libraries.applications import SENTINEL_CLIENTS, Applications
from tests.plugins.left_out import left_out, require_part

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]

SETUP_SCRIPT = Path(__file__).with_name("debian") / "before.sh"
READ_POSTMASTER_PID = "ssh pg1 head -n 3 /var/lib/postgresql/15/main/postmaster.pid"
KILL_POSTGRES = "ssh pg1 'kill -9 $(head -n 1 /var/lib/postgresql/15/main/postmaster.pid)'"
REDIS = "timeout 5 redis-cli --no-auth-warning -a secret -h 192.0.2.100"


@pytest.fixture(scope="module")
def debian_tree() -> Path:
    require_part("Debian 12")
    if (missing := needs.prepare_part(needs.OTHER_TOOLS_PART, print)) is not None:
        left_out(f"{missing.part.left_out}: {missing.cause}", missing.part.hint)
    return needs.OTHER_TOOLS_TREE


@pytest.fixture
def hosts(request: pytest.FixtureRequest, debian_tree: Path, package: Path) -> Iterator[DebianHosts]:
    """Provide three hosts with the package installed, prepared by the stage of before.sh that the fixture parameter names."""
    names = ("redis1", "redis2", "redis3") if request.param in ("redis", "sentinel", "sentinel_alone") else ("pg1", "pg2", "edge1")
    with debian_hosts(dict(zip(names, (11, 12, 13), strict=True)), debian_tree) as booted:
        for name in names:
            booted.shell(f"scp {package} {name}:/tmp/q.deb && ssh {name} dpkg -i /tmp/q.deb && scp {SETUP_SCRIPT} {name}:/tmp/before.sh")
        for stage in ("network", request.param):
            for name in names:
                booted.shell(f"ssh {name} sh /tmp/before.sh {stage} {request.param}")
        yield booted


@pytest.mark.parametrize(("hosts", "heading"), [("patroni", "From Patroni"), ("repmgr", "From repmgr")], indirect=["hosts"])
def test_primary_keeps_running_during_the_migration_and_fails_over_afterwards(hosts: DebianHosts, heading: str) -> None:
    hosts.sql("pg1", "CREATE TABLE orders AS SELECT 42")
    postmaster = hosts.shell(READ_POSTMASTER_PID)
    hosts.shell(manual_script(heading, "migration.md"))
    assert hosts.shell(READ_POSTMASTER_PID) == postmaster
    assert hosts.sql("pg1", "SELECT slot_name FROM pg_replication_slots") == "quorate_pg2"
    hosts.shell("ssh pg1 runuser -u postgres -- quorate config check --node pg1 /etc/quorate/quorate.yaml")
    hosts.shell("ssh pg1 quorate check")
    hosts.shell(KILL_POSTGRES)
    hosts.retry_on("pg2", "quorate status --check > /tmp/said && grep 'primary: pg2' /tmp/said")
    assert hosts.sql("pg2", "DELETE FROM orders RETURNING *") == "42"


@pytest.mark.parametrize(
    ("hosts", "heading", "page"),
    [("sentinel", "From keepalived with Sentinel", "migration.md"), ("redis", "Redis", "install.md")],
    indirect=["hosts"],
)
def test_vip_follows_the_redis_master(hosts: DebianHosts, heading: str, page: str) -> None:
    hosts.shell(manual_script(heading, page))
    hosts.retry_on("redis3", f"{REDIS} set orders 42 | grep OK")
    for name in ("redis2", "redis3"):
        hosts.retry_on(name, "redis-cli -a secret get orders | grep 42")
    assert "unhealthy" not in hosts.shell("ssh redis3 quorate status")
    if heading == "Redis":  # the agent runs as the user redis
        hosts.retry_on("redis3", "quorate status | grep 'sync replica' && grep '^appendonly yes' /etc/redis/redis.conf")
    with hosts.pager.outage("the primary's host dies"):
        hosts.hosts["redis1"].crash()
        hosts.retry_on("redis3", f"{REDIS} set more 1 | grep OK")
    assert hosts.shell(f"ssh redis3 {REDIS} mget before orders").split() == ["kept", "42"]


@pytest.mark.parametrize("hosts", ["sentinel_alone"], indirect=True)
def test_running_applications_move_from_sentinel_unchanged_and_follow_every_failover(hosts: DebianHosts) -> None:
    client = hosts.network.add("client", 200)
    arguments = ["sentinel", "192.0.2.11,192.0.2.12,192.0.2.13", "cache"]
    applications = Applications(client, hosts.network.directory / "apps", arguments, {"REDIS_PASSWORD": "secret"})
    applications.wait_until_working(SENTINEL_CLIENTS)
    hosts.shell(manual_script("From Sentinel", "migration.md"))
    applications.wait_until_working(SENTINEL_CLIENTS)
    hosts.retry_on("redis3", "quorate status | grep 'sync replica'")
    hosts.shell("ssh redis1 quorate switchover cache --to redis2 --yes")
    applications.wait_until_working(SENTINEL_CLIENTS)
    acknowledged = {f"bull:unchanged:job-{number}" for number in applications.acknowledged("BullMQ with Sentinel")}
    assert acknowledged <= set(hosts.shell(f"ssh redis3 {REDIS} --scan").split())
    hosts.retry_on("redis3", "quorate status --check")
    hosts.shell("ssh redis2 pkill -KILL redis-server")
    hosts.retry_on("redis3", "quorate status --check > /tmp/said && grep 'primary: redis[13]' /tmp/said")
    applications.wait_until_working(SENTINEL_CLIENTS)
    hosts.power_off(json.loads(hosts.shell("ssh redis3 quorate status cache --output json"))["leader"])
    applications.wait_until_working(SENTINEL_CLIENTS, since_s=time.time() + 1)


@pytest.mark.parametrize("hosts", ["postgres"], indirect=True)
def test_scripts_for_proxies_and_removal_work(hosts: DebianHosts) -> None:
    init = "ssh pg1 quorate init --yes --apply --member pg2=192.0.2.12 --witness edge1=192.0.2.13 --answers /tmp/answers.yaml"
    hosts.shell(f"{init} --consul-config /etc/quorate/consul.hcl")
    hosts.shell("ssh pg1 tar -C /etc -c quorate postgresql/15/main/pg_hba.conf | ssh pg2 tar -C /etc -x")
    hosts.shell("ssh pg1 tar -C /etc -c quorate | ssh edge1 tar -C /etc -x")
    hosts.shell(manual_script("Example proxies", "proxies.md"))
    for name in hosts.running():
        hosts.shell(f"ssh {name} 'cp /etc/quorate/consul.hcl /etc/consul.d; systemctl enable --now --no-block consul'")
        hosts.shell(f"ssh {name} systemctl enable --now quorate-watchdog quorate-agent")
    for leader in ("pg1", "pg2"):
        hosts.retry_on(leader, f"quorate status --check > /tmp/said && grep 'primary: {leader}' /tmp/said")
        for port in (5432, 5000, 5001, 6432):
            url = f"postgresql://shop:secret@192.0.2.100:{port}/postgres?connect_timeout=2"
            hosts.retry_on("edge1", f"psql {url} -c 'CREATE TEMPORARY TABLE only_on_a_primary () ON COMMIT DROP'")
        if leader == "pg1":
            hosts.shell(KILL_POSTGRES)
    postmaster = hosts.shell(READ_POSTMASTER_PID.replace("pg1", "pg2"))
    hosts.shell(manual_script("Remove", "upgrade.md"))
    assert hosts.shell(READ_POSTMASTER_PID.replace("pg1", "pg2")) == postmaster
    hosts.run_on("edge1", "psql postgresql://shop:secret@192.0.2.100/postgres -c 'SELECT 1'")
    hosts.sql("pg2", "CREATE TABLE afterwards ()")
    hosts.retry_on("pg1", "runuser -u postgres -- psql -c 'TABLE afterwards'")
    hosts.shell("ssh pg2 test ! -e /opt/quorate")
    hosts.run_on("pg2", "runuser -u postgres -- pg_ctlcluster 15 main stop && systemctl restart postgresql@15-main")
    assert (
        hosts.run_on("pg2", "systemctl show -P MainPID postgresql@15-main")
        == hosts.shell(READ_POSTMASTER_PID.replace("pg1", "pg2")).split()[0]
    )
    hosts.sql("pg2", "INSERT INTO afterwards DEFAULT VALUES")
