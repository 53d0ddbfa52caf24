"""Stock BullMQ and Celery, with the manual's snippets and a backlog, lose no job in faults of Redis and Postgres, with default settings."""

import json
import re
import time
from collections.abc import Callable, Sequence

import pytest

from tests.lab.engines.redis import redis_cli
from tests.lab.group_file import INTERFACE
from tests.lab.host import LabHost
from tests.lab.lab import Lab
from tests.lab.libraries.applications import Applications
from tests.lab.libraries.test_libraries import VIP
from tests.lab.scenario import parse
from tests.plugins.left_out import require_part
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]

LIBRARIES = ("BullMQ", "Celery")
BACKLOG = 300
RESERVED_TASKS = 6
"""How far beyond its last finished task a Celery worker takes tasks from the queue."""
LAG_S = 1.5
ABSENCE_S = 8.0
"""Longer than the lease's ttl."""
TABLE = "CREATE TABLE done (name text, number int, slow text DEFAULT pg_sleep(0.12), UNIQUE (name, number)); GRANT ALL ON done TO plain"
"""The workers are slower than the producers, so the backlog stays."""
WAITING = """local bull = "bull:mail:"
return redis.call("llen", "celery") + redis.call("llen", bull .. "wait") + redis.call("llen", bull .. "active")
    + redis.call("zcard", bull .. "delayed")"""


def switch_over(lab: Lab, leader: LabHost, _replicas: list[LabHost]) -> None:
    lab.run_script(leader, "eventually quorate switchover main --yes")


def crash(_lab: Lab, leader: LabHost, _replicas: list[LabHost]) -> None:
    leader.kill_service()


def lose_power(lab: Lab, leader: LabHost, _replicas: list[LabHost]) -> None:
    leader.crash()
    eventually(lambda: lab.is_taken_over(leader.name))
    leader.boot()


def cut_off(lab: Lab, leader: LabHost, replicas: list[LabHost]) -> None:
    lab.network.partition([leader.name], [replica.name for replica in replicas])
    eventually(lambda: lab.is_taken_over(leader.name))


def kill_agent(lab: Lab, leader: LabHost, _replicas: list[LabHost]) -> None:
    leader.kill_unit("agent", stay_dead=True)
    eventually(lambda: lab.is_taken_over(leader.name))


def freeze(_lab: Lab, leader: LabHost, _replicas: list[LabHost]) -> None:
    leader.freeze_service()
    time.sleep(ABSENCE_S)


def crash_replica(_lab: Lab, _leader: LabHost, replicas: list[LabHost]) -> None:
    replicas[0].kill_service()


def leave_one_confirmer(lab: Lab, leader: LabHost, replicas: list[LabHost]) -> LabHost:
    """Make one replica lag, and return the other."""
    lab.network.one_way([leader.name], [replicas[0].name])
    time.sleep(LAG_S)
    return replicas[1]


def switch_over_with_a_lagging_replica(lab: Lab, leader: LabHost, replicas: list[LabHost]) -> None:
    lab.run_script(leader, f"eventually quorate switchover main --to {leave_one_confirmer(lab, leader, replicas).name} --yes")


def crash_with_a_slow_confirmer(lab: Lab, leader: LabHost, replicas: list[LabHost]) -> None:
    leave_one_confirmer(lab, leader, replicas).freeze_service()
    leader.kill_service()
    lab.network.heal()
    time.sleep(1.0)


def crash_while_the_confirmers_agent_restarts(lab: Lab, leader: LabHost, replicas: list[LabHost]) -> None:
    leave_one_confirmer(lab, leader, replicas).kill_unit("agent", stay_dead=False)
    leader.kill_service()


def switch_over_postgres(lab: Lab, leader: LabHost, _replicas: list[LabHost]) -> None:
    lab.run_script(leader, "eventually quorate switchover db --yes")


def crash_postgres(lab: Lab, _leader: LabHost, _replicas: list[LabHost]) -> None:
    postgres_primary(lab).kill_service()


def lose_both_primaries(lab: Lab, leader: LabHost, replicas: list[LabHost]) -> None:
    if postgres_primary(lab).name != leader.name:
        lab.run_script(leader, f"eventually quorate switchover db --to {leader.name} --yes")
    lose_power(lab, leader, replicas)


FAULTS = (
    *(cut_off, switch_over, crash, lose_both_primaries, kill_agent, freeze, crash_replica, switch_over_postgres, crash_postgres),
    *(switch_over_with_a_lagging_replica, crash_with_a_slow_confirmer, crash_while_the_confirmers_agent_restarts),
)


def postgres_primary(lab: Lab) -> LabHost:
    group = lab.other_groups[0]
    return eventually(lambda: group.engine.leaders(group.members))[0]


def finished(lab: Lab, library: str) -> set[int]:
    query = f"SELECT 0 UNION SELECT number FROM done WHERE name = '{library}'"  # noqa: S608 - fixed names
    return set(map(int, eventually(lambda: postgres_primary(lab).psql(query)).split()))


def wait_until_recovered(lab: Lab, applications: Applications) -> None:
    """Wait until both groups are whole, and both producers and both workers have made progress."""
    group = lab.other_groups[0]
    eventually(lambda: lab.is_healthy() and group.engine.has_all_standbys(postgres_primary(lab), group.members))
    applications.wait_until_working(len(LIBRARIES))
    before = {library: finished(lab, library) for library in LIBRARIES}
    eventually(lambda: all(finished(lab, library) > before[library] for library in LIBRARIES))
    assert not lab.script_failures


def lost_jobs(group: dict[str, object], faults: Sequence[Callable[[Lab, LabHost, list[LabHost]], None]]) -> dict[str, set[int]]:
    """Return the accepted jobs of each library that never ran, apart from those that the manual says Celery delays or drops itself."""
    database = {"engine": "postgres", "group": {"follows_leader": [{"vip": {"address": "192.0.2.101/24", "interface": INTERFACE}}]}}
    tree = {"engine": "redis", "group": {"vip": f"{VIP}/24", **group}, "other_groups": {"db": database}, "workload": {"every": "200ms"}}
    with Lab(parse(json.dumps(tree), "the lab of the job queues"), lambda _: None, in_memory=True) as lab:
        lab.start()
        assert postgres_primary(lab).psql(TABLE) is not None
        stop_file = lab.directory / "stop"
        login = {"PGUSER": "plain", "PGPASSWORD": "unused", "PGDATABASE": "postgres"}
        applications = Applications(lab.client.host, lab.directory / "apps", ["jobs", str(BACKLOG), str(stop_file)], login)
        wait_until_recovered(lab, applications)
        eventually(lambda: all(len(applications.acknowledged(library)) > BACKLOG for library in LIBRARIES))
        being_taken = []
        for fault in faults:
            leader = lab.hosts[lab.leader()]
            replicas = [host for host in lab.members() if host is not leader]
            lab.make_coordinator_leader(replicas[1].name)
            first = max(finished(lab, "Celery"))
            fault(lab, leader, replicas)
            lab.network.heal()
            for host in lab.members():
                host.heal()
            time.sleep(1.0)
            wait_until_recovered(lab, applications)
            being_taken.append(range(first, max(finished(lab, "Celery")) + RESERVED_TASKS))
            assert all(max(finished(lab, name)) + RESERVED_TASKS < max(applications.acknowledged(name)) for name in LIBRARIES), "no backlog"
        stop_file.touch()
        assert postgres_primary(lab).psql("ALTER TABLE done ALTER slow DROP DEFAULT") is not None
        accepted = {library: applications.acknowledged(library) for library in LIBRARIES}
        leader = lab.hosts[lab.leader()]
        eventually(lambda: redis_cli(leader, "EVAL", WAITING, "0") == ["0"], 300)
        reserved = {int(number) for number in re.findall(r'"argsrepr": "\((\d+),', "".join(redis_cli(leader, "HVALS", "unacked") or ()))}
        lost = {library: accepted[library] - finished(lab, library) for library in LIBRARIES}
    lost["Celery"] -= reserved
    for numbers in being_taken:
        if len(dropped := lost["Celery"].intersection(numbers)) == 1:
            lost["Celery"] -= dropped
    return lost


@pytest.mark.parametrize("server", ["Redis", "Valkey"])
def test_no_accepted_job_is_lost(server: str) -> None:
    lost = lost_jobs({"redis": {"bin_dir": str(require_part(server).resolve().parent)}}, FAULTS)
    assert lost == {"BullMQ": set(), "Celery": set()}


def test_both_libraries_lose_jobs_in_a_partition_with_async() -> None:
    assert all(lost_jobs({"durability": "async"}, (cut_off,)).values())
