"""BullMQ with the manual's `addJob` and a long queue loses no confirmed job in a series of faults, with the default settings."""

from __future__ import annotations

import random
import time

import pytest

from tests.lab.host import LabHost
from tests.lab.lab import Lab
from tests.lab.libraries.applications import Applications
from tests.lab.libraries.test_libraries import JOBS, VIP, redis_numbers, running_lab
from tests.plugins.left_out import require_part
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200), pytest.mark.usefixtures("namespaces")]

WAITING_JOBS = 10_000
LAG_S = 1.5
ABSENCE_S = 8.0
"""Longer than the lease's ttl."""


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


FAULTS = (
    *(switch_over, crash, lose_power, cut_off, kill_agent, freeze, crash_replica),
    *(switch_over_with_a_lagging_replica, crash_with_a_slow_confirmer, crash_while_the_confirmers_agent_restarts),
)


@pytest.mark.parametrize("server", ["Redis", "Valkey"])
def test_no_confirmed_job_is_lost(server: str) -> None:
    rng = random.Random(server)  # noqa: S311 - seeded, not secret
    with running_lab("redis", {"vip": f"{VIP}/24", "redis": {"bin_dir": str(require_part(server).resolve().parent)}}) as lab:
        leader = lab.hosts[lab.leader()]
        assert f"{server.lower()}_version" in leader.host.run(["redis-cli", "-h", leader.address, "INFO", "server"]).stdout
        applications = Applications(lab.client.host, lab.directory / "apps", ["jobs", str(WAITING_JOBS)], {})
        eventually(lambda: "BullMQ" in applications.results() and len(applications.acknowledged("BullMQ")) > WAITING_JOBS)
        for fault in rng.sample(2 * FAULTS, 2 * len(FAULTS)):
            leader = lab.hosts[lab.leader()]
            replicas = rng.sample([host for host in lab.members() if host is not leader], 2)
            lab.make_coordinator_leader(replicas[1].name)
            fault(lab, leader, replicas)
            lab.network.heal()
            for host in lab.members():
                host.heal()
            time.sleep(1.0)
            eventually(lab.is_healthy)
            applications.wait_until_working(1)
            confirmed = applications.acknowledged("BullMQ")
            assert not lab.script_failures
            assert confirmed - redis_numbers(lab, "EVAL", JOBS, "0", "bull:mail:job-") == set(), fault.__name__
