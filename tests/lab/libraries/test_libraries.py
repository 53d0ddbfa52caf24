"""Real client libraries, with the manual's snippets and at their defaults, in a switchover, a crash, a suspension and the death of a host.

`pytest -s` prints what each one saw. With QUORATE_TIMED=1, every client of the VIP must react within 2 s of the promotion.
"""

import json
import time
from collections.abc import Iterator
from contextlib import contextmanager
from datetime import datetime

import pytest

from tests.lab.installation.debian.manual import manual_script
from tests.lab.lab import Lab
from tests.lab.libraries.applications import PAGE, SENTINEL_CLIENTS, Applications
from tests.lab.scenario import parse
from tests.polling import eventually, limit_s

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(900), pytest.mark.usefixtures("namespaces")]

MEMBERS = "192.0.2.11,192.0.2.12,192.0.2.13"
VIP = "192.0.2.100"
REACTION_S = 2.0
HANG_S = 15.0
"""Longer than any library's retry interval, and far shorter than a suspension."""
JOBS = """local ids = {}
for _, key in ipairs(redis.call("keys", ARGV[1] .. "*")) do ids[#ids + 1] = key:match("job%-(%d+)$") or "0" end
return ids"""


@contextmanager
def running_lab(engine: str, group: dict[str, object]) -> Iterator[Lab]:
    settings = {"max_connections": 200} if engine == "postgres" else {"appendonly": "yes"}
    tree = {"engine": engine, "start": {"leader": "h1", "coordinator_leader": "h2"}, "group": group, "settings": settings}
    with Lab(parse(json.dumps(tree), "the libraries' lab"), lambda _: None, in_memory=True) as lab:
        lab.start()
        yield lab


def shell(lab: Lab, script: str) -> None:
    lab.run_script(lab.hosts[lab.leader()], script)
    assert not lab.script_failures


def inject(lab: Lab, fault: str, applications: Applications, clients: int) -> dict[str, float]:
    """Cause a change of leader, wait until all clients work again, and return their reaction times."""
    eventually(lab.is_healthy)
    applications.wait_until_working(clients)
    leader = lab.hosts[lab.leader()]
    lab.make_coordinator_leader(next(name for name in lab.hosts if name != leader.name))
    fault_s = time.time()
    {
        "switchover": lambda: shell(lab, "quorate switchover main --yes"),
        "crash": leader.kill_service,
        "dead host": leader.crash,
        "partition": lambda: lab.network.partition([leader.name], lab.hosts),
    }[fault]()
    eventually(lambda: lab.is_taken_over(leader.name))
    applications.wait_until_working(clients)
    lines = (lab.hosts[lab.leader()].directory / "agent.log").read_text().splitlines()
    promotion = next(json.loads(line) for line in reversed(lines) if '"service.promoted"' in line)
    return applications.report(fault, fault_s, datetime.fromisoformat(promotion["timestamp"]).timestamp())


def redis_numbers(lab: Lab, *command: str) -> set[int]:
    leader = lab.hosts[lab.leader()]
    return {int(number) for number in leader.host.run(["redis-cli", "-h", leader.address, *command]).stdout.split()}


def postgres_applications(lab):
    shell(lab, "sql 'CREATE TABLE app (name text, number int); GRANT ALL ON app TO plain'")
    host_list = manual_script("Without a VIP or proxy", PAGE, "text").strip()
    login = {"PGUSER": "plain", "PGPASSWORD": "unused", "PGDATABASE": "postgres"}
    return Applications(lab.client.host, lab.directory / "apps", ["postgres", host_list], login)


@pytest.mark.parametrize("fence", ["auto", ["seal", "watchdog"]], ids=["with the kernel fence", "without it"])
@pytest.mark.parametrize(("kind", "clients"), [("postgres", 18), ("redis", 6), ("sentinel", SENTINEL_CLIENTS)])
def test_no_library_waits_for_a_suspended_primary_that_was_replaced(kind, clients, fence):
    """It is cut off from the other members, so nothing tells it of the new leader, and it stays suspended.

    The kernel fence hides the end of a connection, after a kill too. Without a VIP, a client that only listens needs its own timeout.
    """
    route = {"redis": {"discovery": {"master": "mymaster"}}} if kind == "sentinel" else {"vip": f"{VIP}/24"}
    with running_lab("postgres" if kind == "postgres" else "redis", {"fence": fence, **route}) as lab:
        arguments = ["sentinel", "192.0.2.12,192.0.2.13,192.0.2.11", "mymaster"] if kind == "sentinel" else [kind]
        directory = lab.directory / "apps"
        applications = postgres_applications(lab) if kind == "postgres" else Applications(lab.client.host, directory, arguments, {})
        reactions_s = inject(lab, "partition", applications, clients)
        assert "suspended main" in (lab.hosts["h1"].directory / "watchdog.log").read_text()
        listeners = {name for name in reactions_s if ":" in name and (kind, fence) == ("sentinel", "auto")}
        assert {name for name, at_s in reactions_s.items() if at_s > HANG_S} <= listeners


def test_postgres_libraries_recover_and_lose_no_row() -> None:
    with running_lab("postgres", {"vip": f"{VIP}/24"}) as lab:
        applications = postgres_applications(lab)
        for fault in ("switchover", "crash", "dead host"):
            reactions_s = inject(lab, fault, applications, 18)
        acknowledged = {name: applications.acknowledged(name) for name in reactions_s if ":" not in name}
        for name, numbers in acknowledged.items():
            stored = lab.hosts[lab.leader()].psql(f"SELECT number FROM app WHERE name = '{name}'").split()  # noqa: S608 - fixed names
            assert numbers <= set(map(int, stored)), name
        assert {name: at_s for name, at_s in reactions_s.items() if at_s > limit_s(REACTION_S) and "host list" not in name} == {}


def test_redis_libraries_recover_and_the_snippet_loses_no_job() -> None:
    with running_lab("redis", {"vip": f"{VIP}/24"}) as lab:
        applications = Applications(lab.client.host, lab.directory / "apps", ["redis"], {})
        for fault in ("switchover", "crash", "dead host"):
            reactions_s = inject(lab, fault, applications, 6)
        assert applications.acknowledged("BullMQ") <= redis_numbers(lab, "EVAL", JOBS, "0", "bull:mail:job-")
        assert {name: at_s for name, at_s in reactions_s.items() if at_s > limit_s(REACTION_S)} == {}


@pytest.mark.parametrize("has_vip", [True, False], ids=["with a VIP", "without a VIP"])
def test_sentinel_clients_follow_the_primary_and_lose_nothing_in_a_switchover(has_vip: bool) -> None:
    """Without a VIP, some of them hang after the death of a host, as they do with Sentinel."""
    group = {"redis": {"discovery": {"master": "mymaster"}}} | ({"vip": f"{VIP}/24"} if has_vip else {})
    with running_lab("redis", group) as lab:
        hosts = f"{VIP},{MEMBERS}" if has_vip else MEMBERS
        applications = Applications(lab.client.host, lab.directory / "apps", ["sentinel", hosts, "mymaster"], {})
        names = [name for name in inject(lab, "switchover", applications, SENTINEL_CLIENTS) if ":" not in name]
        for name in names:
            acknowledged = applications.acknowledged(name)
            command = ("EVAL", JOBS, "0", "bull:unchanged:job-") if name.startswith("BullMQ") else ("SMEMBERS", name)
            assert acknowledged <= redis_numbers(lab, *command), name
        for fault in ("crash", "dead host") if has_vip else ("crash",):
            inject(lab, fault, applications, SENTINEL_CLIENTS)


def test_sentinel_clients_that_start_find_the_primary_although_their_first_agent_is_cut_off() -> None:
    with running_lab("redis", {"redis": {"discovery": {"master": "mymaster"}}}) as lab:
        lab.network.partition(["h3"], ["h1", "h2"])
        question = ["redis-cli", "-h", "192.0.2.13", "-p", "26379", "sentinel", "get-master-addr-by-name", "mymaster"]
        eventually(lambda: "192.0.2.11" not in lab.client.host.run(question).stdout)
        arguments = ["sentinel", "192.0.2.13,192.0.2.12,192.0.2.11", "mymaster"]
        Applications(lab.client.host, lab.directory / "apps", arguments, {}).wait_until_working(SENTINEL_CLIENTS)
