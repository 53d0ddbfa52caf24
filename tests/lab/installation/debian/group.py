"""Installs the manual's group on Debian hosts, and reads its state."""

import json
import re
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from agent.reporting.status import StatusDocument, from_json
from tests.lab.installation.debian.hosts import DebianHosts, debian_hosts
from tests.lab.installation.debian.manual import manual_script
from tests.plugins.left_out import require_part

GROUP = "pg-main"
THREE_HOSTS = {"pg1": 11, "pg2": 12, "edge1": 13}
HEALTHY = "quorate status --check"
RUN = "quorate coordinator run"
POSTMASTER = "head -n 3 /var/lib/postgresql/*/main/postmaster.pid"


@contextmanager
def three_hosts(package: Path, tree: Path, coordinator: str = "consul", preparation: str = "true") -> Iterator[DebianHosts]:
    """Boot the hosts and run "Three hosts" of docs/install.md. That script ends with a failover, so pg2 is the primary."""
    with debian_hosts(THREE_HOSTS, tree) as hosts:
        for name in THREE_HOSTS:
            hosts.run_on(name, preparation)
            if coordinator == "etcd":
                install_etcd(hosts, name)
        assert "(primary: pg2" in hosts.shell(three_hosts_script(coordinator), package.parent)
        yield hosts


def three_hosts_script(coordinator: str) -> str:
    script = manual_script("Three hosts")
    if coordinator == "etcd":
        script = re.sub(r"--consul-config \S+", "--etcd-config /etc/quorate/etcd --etcd-policy /etc/quorate/etcd-user.sh", script)
        script = re.sub(r"for .*\n.*consul\.hcl.*\ndone\n", lambda _: manual_script("etcd"), script)
        assert "consul" not in script
    return script


def install_etcd(hosts: DebianHosts, name: str) -> None:
    """Install Debian's packages, which start a cluster of one."""
    hosts.shell(f"tar -C {require_part('etcd packages')} -c . | ssh {name} 'mkdir /tmp/etcd && tar -C /tmp/etcd -x'")
    hosts.run_on(name, "dpkg -i /tmp/etcd/*.deb")


def status(hosts: DebianHosts, host: str) -> StatusDocument:
    return from_json(hosts.run_on(host, "quorate status --output json 2> /dev/null"))


def leader(hosts: DebianHosts, host: str, group: str = GROUP) -> str:
    return json.loads(hosts.run_on(host, f"quorate status {group} --output json"))["leader"]


def history(hosts: DebianHosts, host: str, group: str = GROUP) -> list[tuple[str, str]]:
    entries = json.loads(hosts.run_on(host, "quorate history --output json"))["history"][group]
    return [(entry["reason"], entry["leader"]) for entry in entries]


def findings(hosts: DebianHosts, host: str) -> list[str]:
    """Return the preconditions that have not passed according to this host's agent, including unconfirmed ones but not advice."""
    document = status(hosts, host)
    if document.node != host:
        return [f"the agent of {host} does not answer"]
    results = (*document.preconditions, *(result for group in document.groups for result in group.findings))
    return sorted({f"{result.name} is {result.state} on {result.node}: {result.sentence}" for result in results if result.is_listed})
