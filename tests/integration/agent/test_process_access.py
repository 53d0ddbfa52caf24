"""A root agent that lacks the capabilities to fence a running Postgres says so, and claims nothing else."""

import asyncio
import json
import os
import subprocess
import sys

import pytest

from agent.demo import client
from agent.demo.supervisor import Program
from tests.features import require_root
from tests.polling import WAIT_LIMIT_S, eventually_async
from tests.servers.group import Cluster, ClusterOptions

pytestmark = [pytest.mark.extended, pytest.mark.smoke]


@pytest.mark.parametrize(("dropped", "remedy"), [("-sys_ptrace,-setuid", "CAP_SYS_PTRACE"), ("-kill", "CAP_KILL")])
async def test_log_status_and_doctor_name_the_missing_capability(postgres_bin, dropped, remedy):
    require_root()
    cluster = Cluster(ClusterOptions(postgres_bin))
    log = cluster.directory / "agent.log"

    def quorate(command):
        return [sys.executable, "-m", "agent", command, "--config", str(cluster.config_file)]

    try:
        await cluster.prepare()
        cluster.servers["pg1"].start()
        agent = ["setpriv", "--inh-caps=-all", f"--bounding-set={dropped}", *quorate("agent"), "--node", "pg1"]
        cluster.supervisor.start(Program("agent pg1", agent, log))
        await eventually_async(lambda: client.member_errors(cluster.api))
        for command in ("status", "doctor"):
            options = {"capture_output": True, "text": True, "timeout": WAIT_LIMIT_S, "env": os.environ | {"QUORATE_NODE": "pg1"}}
            result = await asyncio.to_thread(subprocess.run, quorate(command), check=False, **options)
            assert remedy in result.stdout
        records = [json.loads(line) for line in log.read_text().splitlines()]
        assert [(record["event"], remedy in str(record)) for record in records if record["event"].startswith("service.")] == [
            ("service.unknown", True)
        ]
    finally:
        await cluster.close_uninterruptibly()
