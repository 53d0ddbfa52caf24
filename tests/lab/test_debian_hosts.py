"""docs/install.md's way from empty hosts to the first failover, as it stands there, with the package and without a package index."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from config.debian.pages import completion
from tests.lab.debian.hosts import debian_hosts
from tests.lab.debian.manual import script_of
from tests.plugins.left_out import require_part

MOST_LINES = 25

pytestmark = [pytest.mark.slow, pytest.mark.timeout(900)]


@pytest.mark.parametrize(
    ("typed", "offered"), [("quorate sw", "switchover"), ("quorate config check --n", "--node"), ("quorate config check quorate.y", "")]
)
def test_the_shell_completes_words_and_options(typed: str, offered: str) -> None:
    words = typed.split()
    ask = f'COMP_WORDS=({typed}); COMP_CWORD={len(words) - 1}; _quorate; echo "${{COMPREPLY[*]}}"'
    done = subprocess.run(["/bin/bash", "-c", f"{completion()}\n{ask}"], check=True, capture_output=True, text=True)
    assert (done.stdout.strip(), done.stderr) == (offered, "")


@pytest.mark.usefixtures("namespaces")
def test_the_manuals_script_leads_from_empty_hosts_to_a_failover(package: Path) -> None:
    script = script_of("Three hosts")
    assert len(script.splitlines()) <= MOST_LINES
    with debian_hosts({"pg1": 11, "pg2": 12, "edge1": 13}, require_part("Debian tree")) as hosts:
        hosts.shell("ssh pg1 pg_ctlcluster 15 main start && ssh pg2 pg_ctlcluster 15 main start")
        hosts.shell("ssh edge1 'apt-get -y -q purge postgresql* && userdel postgres'")
        said = hosts.shell(script, package.parent)
        assert "(primary: pg2" in said
        hosts.shell("ssh pg1 '/opt/quorate/bin/python3 -c \"import redis.asyncio, dns.asyncquery, boto3, apprise\"'")  # each extra is whole
        life = hosts.shell('ssh pg2 "head -n 3 /var/lib/postgresql/15/main/postmaster.pid; quorate history pg-main"')
        hosts.shell('ssh pg2 "dpkg -i /tmp/quorate.deb"')  # an upgrade of the leader's host
        assert "primary: pg2" in hosts.shell('ssh pg2 "until quorate status --check; do sleep 1; done"')
        assert hosts.shell('ssh pg2 "head -n 3 /var/lib/postgresql/15/main/postmaster.pid; quorate history pg-main"') == life
        assert "quorate: quorate-agent " in hosts.shell('ssh pg2 "dpkg -r quorate 2>&1 || true"')
