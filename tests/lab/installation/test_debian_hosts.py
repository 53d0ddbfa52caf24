"""Runs the installation scripts of docs/install.md as written, on Debian 12 and 13 with a real systemd, and then operates those hosts."""

import json
import re
import shutil
from pathlib import Path

import pytest
import trustme

from tests.lab.installation.debian.group import HEALTHY, POSTMASTER, RUN, THREE_HOSTS, history, leader, three_hosts
from tests.lab.installation.debian.hosts import DebianHosts, debian_hosts
from tests.lab.installation.debian.load import WriteLoad, write_load
from tests.lab.installation.debian.manual import manual_script
from tests.lab.installation.debian.package import build_released_package
from tests.lab.network import ROOT
from tests.plugins.left_out import require_part

MAX_SCRIPT_LINES = 25
LOCAL = "coordination: {local: {path: /var/lib/quorate/_coordination/coordination.sqlite}}"
CLUSTER_STATE = "/usr/lib/postgresql/*/bin/pg_controldata /var/lib/postgresql/*/{} | sed -n 's/^Database cluster state: *//p'"
OWN_CHECKS = """\
nodes: {db: {}}
checks:
  port: {type: tcp, address: "shop.example.test:8443"}
  shop: {type: http, url: "https://shop.example.test:8443/"}
  spool: {type: spool, directory: /srv, max_files: 100}
"""
PLUGIN_PROJECT = 'project = {name = "our-checks", version = "1", entry-points."quorate.checks".spool = "our_checks:SpoolCheck"}'

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1200)]


@pytest.fixture(params=[12, 13], ids="Debian {}".format)
def debian_tree(request: pytest.FixtureRequest) -> Path:
    request.getfixturevalue("namespaces")
    return require_part(f"Debian {request.param}")


@pytest.mark.usefixtures("namespaces")
def test_three_hosts_are_installed_with_etcd_and_a_least_privileged_user(package: Path) -> None:
    with three_hosts(package, require_part("Debian 12"), "etcd") as hosts:
        hosts.run_on("pg1", f"{RUN} sh -ec 'sh /etc/quorate/etcd-user.sh; etcdctl user add root:secret; etcdctl auth enable'")
        hosts.run_on("pg1", f"ETCDCTL_USER=root:secret {RUN} sh /etc/quorate/etcd-user.sh")
        put = f'{RUN} etcdctl --user "quorate:$(cat /etc/quorate/etcd.password)" put'
        hosts.run_on("pg1", f"{put} $(cat /etc/quorate/coordinator.prefix)/key 1 && ! {put} quorate/other/key 1")
        findings = json.loads(hosts.run_on("pg1", "quorate doctor --output json 2> /dev/null || true"))["findings"]
        assert [finding["name"] for finding in findings if finding["name"].startswith("etcd")] == []
        hosts.sql("pg2", "CREATE TABLE orders AS SELECT 42")
        with hosts.pager.outage("the primary's host dies"):
            hosts.hosts["pg2"].crash()
            hosts.retry_on("edge1", "quorate status | grep 'primary: pg1'")
        assert hosts.sql("pg1", "TABLE orders") == "42"


def test_three_hosts_are_installed_upgraded_and_rebooted(debian_tree: Path, package: Path, tmp_path: Path) -> None:
    script = manual_script("Three hosts")
    assert len(script.splitlines()) <= MAX_SCRIPT_LINES
    with debian_hosts(THREE_HOSTS, debian_tree, {"pg2": "PG2.example.test"}) as hosts:
        hosts.run_on("edge1", "apt-get -y -q purge 'postgresql*' && userdel postgres")
        assert "(primary: pg2" in hosts.shell(script, package.parent)
        hosts.run_on("pg1", "/opt/quorate/bin/python3 -c 'import dns.asyncquery, boto3, hcloud, apprise, redis, h2'")  # none is incomplete
        hosts.run_on("pg1", "quorate config check --node pg1 && logrotate --force /etc/logrotate.d/quorate")
        assert_upgrade_keeps_postgres_running(hosts, "pg2")
        with write_load(hosts, tmp_path) as load:
            with load.during("switchover"):
                hosts.run_on("pg2", "quorate switchover pg-main --yes")
                hosts.retry_on("pg2", HEALTHY)
            reboot_in_turn(hosts, load, "sync")
            for name in ("pg1", "pg2", "edge1"):
                hosts.run_on(name, "sed -i '/engine: postgres/a\\    durability: async' /etc/quorate/quorate.yaml")
                hosts.run_on(name, "systemctl reload quorate-agent")
            hosts.retry_on("edge1", f"quorate status --details | grep -w async && {HEALTHY}")
            reboot_in_turn(hosts, load, "async")
            assert_stopping_the_target_switches_over(hosts, load)
        load.assert_no_row_is_lost()
        assert "quorate: quorate-agent " in hosts.run_on("pg2", "dpkg -r quorate 2>&1 || true")


def assert_upgrade_keeps_postgres_running(hosts: DebianHosts, name: str) -> None:
    before = hosts.run_on(name, POSTMASTER), history(hosts, name)
    hosts.run_on(name, "dpkg -i /tmp/quorate.deb")
    hosts.retry_on(name, HEALTHY)
    assert (hosts.run_on(name, POSTMASTER), history(hosts, name)) == before
    assert "reception only permitted" not in hosts.run_on(name, "journalctl -u quorate-agent")


def reboot_in_turn(hosts: DebianHosts, load: WriteLoad, durability: str) -> None:
    """Reboot the standby, the witness and the leader. Only the last reboot changes the leader, by a switchover."""
    old = leader(hosts, "edge1")
    new = "pg2" if old == "pg1" else "pg1"
    before = history(hosts, old)
    for role, name in (("standby", new), ("witness", "edge1"), ("leader", old)):
        with load.during(f"{durability}, reboot of the {role}"):
            hosts.reboot(name)
            hosts.retry_on(name, HEALTHY)
    changes = [entry for entry in history(hosts, new)[len(before) :] if entry[0] != "back"]
    assert changes == [("switchover", new)], hosts.run_on(new, "quorate history; journalctl -u quorate-agent -o cat -n 60")


def assert_stopping_the_target_switches_over(hosts: DebianHosts, load: WriteLoad) -> None:
    old = leader(hosts, "edge1")
    with load.during("stop of quorate.target on the leader"):
        hosts.run_on(old, "! systemctl stop quorate-watchdog && systemctl stop quorate.target")
    assert hosts.run_on(old, "systemctl is-active quorate-agent quorate-watchdog || true").split() == ["inactive", "inactive"]
    assert hosts.run_on(old, CLUSTER_STATE.format("main")) == "shut down"
    hosts.run_on(old, "systemctl start quorate.target")
    hosts.retry_on(old, HEALTHY)
    assert history(hosts, old)[-1][0] == "switchover"


@pytest.mark.usefixtures("namespaces")
def test_the_last_release_is_upgraded_under_load_and_then_rebooted(package, tmp_path):
    with three_hosts(build_released_package(), require_part("Debian 12")) as hosts, write_load(hosts, tmp_path) as load:
        for name in ("edge1", "pg1", "pg2"):
            hosts.shell(f"scp {package} {name}:/tmp/quorate.deb")
            assert_upgrade_keeps_postgres_running(hosts, name)
            assert hosts.run_on(name, "ls -d /opt/quorate/lib/python3.* /opt/quorate/*.cfg 2> /dev/null || true").endswith("/python3.15")
            agent = "$(systemctl show -P MainPID quorate-agent)"
            assert hosts.run_on(name, f"readlink /proc/{agent}/exe") == "/opt/quorate/bin/python3.15"
        hosts.retry_on("edge1", f"quorate status --details | grep -w sync && {HEALTHY}")
        reboot_in_turn(hosts, load, "sync")
        load.assert_no_row_is_lost()


def test_the_packages_python_uses_the_hosts_authorities_and_names_and_loads_plugins(debian_tree, package, tmp_path):
    authority = trustme.CA()
    authority.cert_pem.write_to_path(tmp_path / "ca.pem")
    authority.issue_cert("shop.example.test").private_key_and_cert_chain_pem.write_to_path(tmp_path / "shop.pem")
    (tmp_path / "quorate.yaml").write_text(OWN_CHECKS)
    (tmp_path / "our_checks.py").write_text(re.search(r"```python\n(.*?)```", (ROOT / "docs/plugins.md").read_text(), re.DOTALL)[1])
    (tmp_path / "pyproject.toml").write_text(PLUGIN_PROJECT)
    shutil.copy(next(require_part("wheels").glob("setuptools-*")), tmp_path)
    with debian_hosts({"db": 11}, debian_tree) as hosts:

        def results():
            lines = hosts.run_on("db", "quorate check --config /srv/quorate.yaml --output json || true")
            return {check["name"]: check["status"] for check in json.loads(lines)["checks"]}

        hosts.shell(f"scp {package} db:/tmp/quorate.deb; tar -C {tmp_path} -c . | ssh db tar -C /srv -x")
        hosts.run_on("db", "apt-get -y -q purge 'python3*' && ! test -e /usr/bin/python3 && dpkg -x /tmp/quorate.deb /var/tmp/new")
        hosts.run_on("db", """/var/tmp/new/opt/quorate/bin/python3 -c 'import agent, zoneinfo; zoneinfo.ZoneInfo("Europe/Oslo")'""")
        hosts.run_on("db", "dpkg -i /tmp/quorate.deb")
        hosts.run_on("db", "/opt/quorate/bin/pip install --no-index --find-links /srv /srv")
        hosts.run_on("db", "echo 127.0.0.1 shop.example.test >> /etc/hosts")
        hosts.run_on("db", "systemd-run --working-directory=/srv /opt/quorate/bin/python3 -m http.server --tls-cert shop.pem 8443")
        hosts.retry_on("db", "ss -ltn | grep :8443")
        assert results() == {"port": "healthy", "shop": "unhealthy", "spool": "healthy"}
        hosts.run_on("db", "mkdir -p /etc/ssl/certs; cat /srv/ca.pem >> /etc/ssl/certs/ca-certificates.crt")
        assert results() == {"port": "healthy", "shop": "healthy", "spool": "healthy"}
        hosts.run_on("db", "dpkg -i /tmp/quorate.deb; sed -i 's/^hosts:.*/hosts: dns/' /etc/nsswitch.conf")
        assert results() == {"port": "unhealthy", "shop": "unhealthy", "spool": "healthy"}


def test_the_package_runs_the_demo(debian_tree: Path, package: Path) -> None:
    with debian_hosts({"db": 11}, debian_tree) as hosts:
        hosts.shell(f"scp {package} db:/tmp/quorate.deb")
        outcome = json.loads(hosts.run_on("db", "dpkg -i /tmp/quorate.deb && quorate demo --output json").splitlines()[-1])
        assert outcome["acknowledged"] > 0
        assert outcome["lost"] == 0


def test_three_nodes_on_one_host_form_a_group_that_survives_a_reboot(debian_tree: Path, package: Path) -> None:
    with debian_hosts({"db": 11}, debian_tree) as hosts:
        hosts.shell(f"scp {package} db:/tmp/quorate.deb")
        hosts.run_on("db", "dpkg -i /tmp/quorate.deb")
        assert "(primary: pg1" in hosts.run_on("db", manual_script("One host"))
        hosts.sql("db", "CREATE TABLE orders AS SELECT 42", port=5433)
        with hosts.pager.outage("a group on one host does not survive its reboot"):
            hosts.reboot("db")
            hosts.retry_on("db", HEALTHY)
        assert [hosts.sql("db", "TABLE orders", port) for port in (5433, 5434)] == ["42", "42"]
        assert "not properly shut down" not in hosts.run_on("db", "cat /var/lib/postgresql/*/pg1.quorate.log")
        assert_invalid_configuration_fails_the_unit(hosts)


def assert_invalid_configuration_fails_the_unit(hosts: DebianHosts) -> None:
    hosts.run_on("db", "! systemctl start quorate-agent@nobody")
    assert hosts.run_on("db", "systemctl show -P ActiveState -P NRestarts quorate-agent@nobody | sort").split() == ["0", "failed"]


@pytest.mark.usefixtures("namespaces")
def test_a_single_postgres_is_adopted_and_never_left_without_its_watchdog(package: Path) -> None:
    """The agent is stopped first, and the lease outlasts the watchdog's stop timeout."""
    with debian_hosts({"pg1": 11}, require_part("Debian 12")) as hosts:
        hosts.shell(f"scp {package} pg1:/tmp/quorate.deb")
        hosts.run_on("pg1", "dpkg -i /tmp/quorate.deb; echo manual > /etc/postgresql/15/main/start.conf")
        hosts.run_on(
            "pg1",
            f"printf '{LOCAL}\\ngroups: {{pg-main: {{lease: {{ttl: 12s}}}}}}' > answers; quorate init --yes --apply --answers answers",
        )
        hosts.run_on("pg1", "sed -i 's/^TimeoutStopSec=.*/TimeoutStopSec=2s/' /lib/systemd/system/quorate-watchdog.service")
        postmaster = hosts.run_on("pg1", POSTMASTER)
        hosts.run_on("pg1", "systemctl daemon-reload; systemctl enable --now quorate-watchdog quorate-agent")
        hosts.retry_on("pg1", "quorate status --details | grep 'leader pg1'")
        assert hosts.run_on("pg1", POSTMASTER) == postmaster
        hosts.run_on("pg1", "systemctl reload quorate-agent")
        hosts.run_on("pg1", "sed -i s/coordination.sqlite/other.sqlite/ /etc/quorate/quorate.yaml; ! systemctl reload quorate-agent")
        assert hosts.run_on("pg1", "systemctl show -P ActiveState -P NRestarts quorate-agent | sort").split() == ["0", "active"]
        hosts.run_on("pg1", "systemctl stop quorate-agent; systemctl stop quorate.target")
        assert hosts.run_on("pg1", "systemctl show -P Result quorate-watchdog; pgrep -f bin/postgre[s] || true") == "success"


@pytest.mark.parametrize("debian_tree", [pytest.param(12, marks=pytest.mark.smoke), 13], ids="Debian {}".format, indirect=True)
def test_a_single_redis_keeps_its_keys_over_a_reboot(debian_tree: Path, package: Path) -> None:
    examples = "/usr/share/doc/quorate/config/examples/redis-three-hosts"
    with debian_hosts({"redis1": 11}, debian_tree) as hosts:
        hosts.shell(f"scp {package} redis1:/tmp/quorate.deb")
        hosts.run_on("redis1", "apt-get -y -q purge 'postgresql*' && dpkg -i /tmp/quorate.deb && systemctl start redis-server")
        hosts.run_on("redis1", f"echo '{LOCAL}' > answers; quorate init --yes --answers answers")
        hosts.run_on("redis1", f"install -D -m 644 -t /etc/systemd/system/quorate-.service.d {examples}/user.conf")
        hosts.run_on(
            "redis1", "systemctl daemon-reload; systemctl stop redis-server; systemctl enable --now quorate-watchdog quorate-agent"
        )
        hosts.retry_on("redis1", "redis-cli set 0 0 | grep OK")
        hosts.run_on("redis1", "seq 1000 | sed 's/.*/SET & &/' | redis-cli > /dev/null")
        with hosts.pager.outage("a group on one host does not survive its reboot"):
            hosts.reboot("redis1")
            hosts.retry_on("redis1", "redis-cli set 0 0 | grep OK")
        assert hosts.run_on("redis1", "redis-cli dbsize") == "1001"
        hosts.run_on("redis1", f"install -m 644 {examples}/logrotate /etc/logrotate.d/quorate-redis; systemctl start logrotate")
