"""Follows docs/ansible.md on three Debian hosts: creates a group, and takes one from release 0.6.0 to this checkout without a failover."""

import hashlib
import os
import re
import shlex
import shutil
import subprocess
from dataclasses import dataclass
from pathlib import Path

import pytest

from agent import __version__
from tests.lab.engines.postgres_template import LEFT_BY_AN_APPLICATION
from tests.lab.installation.debian.ansible import Run, connection_settings, environment, interrupt_playbook, playbook_program, run_playbook
from tests.lab.installation.debian.coordinator import assert_admits_no_stranger
from tests.lab.installation.debian.group import POSTMASTER, THREE_HOSTS, findings, history, install_etcd, status
from tests.lab.installation.debian.hosts import DebianHosts, debian_hosts
from tests.lab.installation.debian.load import write_load
from tests.lab.installation.debian.manual import manual_script
from tests.lab.installation.debian.package import build_released_package
from tests.lab.installation.debian.pager import CHANNELS
from tests.lab.network import ROOT
from tests.plugins.left_out import require_part
from tests.polling import eventually

pytestmark = [pytest.mark.slow, pytest.mark.extended, pytest.mark.timeout(1800)]

RELEASE_VERSION = "0.6.0"
ALL = set(THREE_HOSTS)
QUICKLY = ("-e", "quorate_settle_s=5")
SECRETS = ("peer.key", "monitor.password", "replication.password", "operator.token")
USES_OF_THE_COORDINATOR = {
    "etcd": ("etcdctl put other 1", "etcdctl del other"),
    "consul": ("echo 'datacenter = \"other\"' > /etc/consul.d/other.hcl", "rm /etc/consul.d/other.hcl"),
}


def test_the_role_passes_ansible_lint(tmp_path: Path) -> None:
    directory = shutil.copytree(ROOT / "config/ansible", tmp_path / "ansible")
    program = require_part("ansible-lint")
    command = [program, "--offline", "--strict", "--profile", "production"]
    result = subprocess.run(
        command, check=False, capture_output=True, text=True, cwd=directory, env=environment(program, tmp_path), timeout=600
    )
    assert result.returncode == 0, result.stdout + result.stderr


@pytest.fixture
def released_package() -> Path:
    return build_released_package()


@dataclass(frozen=True)
class Workstation:
    program: Path
    hosts: DebianHosts
    directory: Path
    secrets: list[str]

    def play(self, *options: str, succeeds: bool = True) -> Run:
        """Run the playbook as verbosely as a user might, and assert that it shows no secret."""
        run = run_playbook(self.program, self.hosts, self.directory, "--diff", "-vvv", "--vault-password-file", "vault", *options)
        (self.directory / "last.log").write_text(run.output)
        assert (run.exit_code == 0) is succeeds, f"see {self.directory / 'last.log'}"
        assert not [secret for secret in self.secrets if secret in run.output]
        return run

    def interrupt_once_copied(self, text: str) -> None:
        """Interrupt a run when the first host's quorate.yaml has this text, and before its groups are compared."""

        def is_copied() -> bool:
            return text in self.hosts.run_on("pg2", "cat /etc/quorate/quorate.yaml")

        interrupt_playbook(
            self.program, self.hosts, self.directory, is_copied, "--vault-password-file", "vault", "-e", "quorate_settle_s=600"
        )

    def edit(self, old: str, new: str) -> None:
        file = self.directory / "etc/quorate.yaml"
        text = file.read_text()
        assert old in text
        file.write_text(text.replace(old, new))

    def on_each(self, command: str) -> dict[str, str]:
        return {name: self.hosts.run_on(name, command) for name in THREE_HOSTS}

    def order_of(self, file: str) -> list[str]:
        """Return the hosts in the order in which they got this file."""
        times = self.on_each(f"stat -c %Z {file}")
        return sorted(times, key=lambda name: int(times[name]))


def prepare(hosts: DebianHosts, directory: Path, package: Path, released_package: Path) -> Workstation:
    """Write the files with the last release, and collect them. The primary then has this checkout's package, which supplies the role."""
    program = playbook_program("oldest")
    hosts.run_on("edge1", "apt-get -y -q purge 'postgresql*' && userdel postgres")
    for name in ("pg1", "pg2"):
        hosts.run_on(name, "cd /etc/postgresql/15/main; echo manual > start.conf; echo \"listen_addresses = '*'\" > conf.d/quorate.conf")
    hosts.run_on("pg2", "pg_ctlcluster 15 main stop; rm -r /var/lib/postgresql/15/main")
    hosts.shell(f"scp {released_package} pg1:/tmp/quorate.deb; scp {package} pg1:/tmp/new.deb")
    hosts.run_on("pg1", "pg_ctlcluster 15 main restart && dpkg -i /tmp/quorate.deb")
    nodes = "--member pg2=192.0.2.12 --witness edge1=192.0.2.13"
    hosts.run_on("pg1", f"quorate init --yes --apply {nodes} --vip 192.0.2.100/24 --consul-config /etc/quorate/consul.hcl")
    hosts.run_on("pg1", f"dpkg -i /tmp/new.deb; echo '{CHANNELS}' >> /etc/quorate/quorate.yaml")  # the role would remove it later
    hosts.shell("ssh pg1 tar -C /etc -c postgresql/15/main/pg_hba.conf | ssh pg2 tar -C /etc -x")
    for name in THREE_HOSTS:
        hosts.shell(
            f"ssh pg1 cat /etc/quorate/consul.hcl | ssh {name} 'cat > /etc/consul.d/consul.hcl; systemctl enable --now --no-block consul'"
        )
    directory.mkdir()
    (directory / package.name).symlink_to(package)
    hosts.shell(f"set -eu\n{manual_script('Manage an existing installation', 'ansible.md')}", directory)
    contents = [(directory / "etc" / name).read_bytes() for name in SECRETS]
    checksums = [hashlib.sha1(content, usedforsecurity=False).hexdigest() for content in contents]
    (directory / "vault").write_text("a test", encoding="ascii")
    encrypt = [program.with_name("ansible-vault"), "encrypt", "--vault-password-file", "vault", "etc/peer.key"]
    subprocess.run(
        encrypt, check=True, stdin=subprocess.DEVNULL, capture_output=True, cwd=directory, env=environment(program, directory), timeout=120
    )
    return Workstation(program, hosts, directory, [*(content.decode().strip() for content in contents), *checksums])


@pytest.mark.usefixtures("namespaces")
def test_the_role_installs_upgrades_and_reconfigures_without_a_failover(package: Path, released_package: Path, tmp_path: Path) -> None:
    with debian_hosts(THREE_HOSTS, require_part("Debian 12"), in_memory=True) as hosts:
        workstation = prepare(hosts, tmp_path / "workstation", package, released_package)
        postmaster = hosts.run_on("pg1", POSTMASTER)
        released = ("-e", f"quorate_package={released_package}")
        assert workstation.play(*released, "--check").changed_hosts == ALL
        assert hosts.run_on("edge1", "ls -d /etc/quorate /opt/quorate /var/*/quorate* 2> /dev/null || true") == ""
        assert workstation.play(*released).changed_hosts == ALL
        with write_load(hosts, tmp_path) as load:
            before = history(hosts, "pg1")
            with load.procedure("the role's runs"):
                assert_upgrade_takes_the_leader_last(workstation)
                assert_broken_file_changes_no_host(workstation)
                assert_setting_reaches_every_host(workstation)
                assert_harmful_change_stops_at_the_first_host(workstation)
                assert workstation.play().changed_hosts == set()
            assert (history(hosts, "pg1"), hosts.run_on("pg1", POSTMASTER)) == (before, postmaster)


def assert_upgrade_takes_the_leader_last(workstation: Workstation) -> None:
    hosts = workstation.hosts
    assert {status(hosts, name).version for name in THREE_HOSTS} == {RELEASE_VERSION}
    workstation.play(*QUICKLY)
    assert {status(hosts, name).version for name in THREE_HOSTS} == {__version__}
    assert workstation.order_of("/var/cache/quorate/quorate.deb") == ["pg2", "edge1", "pg1"]


def assert_broken_file_changes_no_host(workstation: Workstation) -> None:
    """The second mistake shows only on the leader, which would be the last to get the file."""
    before = workstation.on_each("stat -c %Z /etc/quorate/quorate.yaml")
    workstation.edit("    engine: postgres", "    durability: synk\n    engine: postgres")
    assert "groups.pg-main.durability" in workstation.play(succeeds=False).output
    workstation.edit("    durability: synk\n", "")
    check = "\nchecks:\n  cache: {type: redis, host: 127.0.0.1, password_file: /etc/quorate/forgotten, on: [pg1]}"
    workstation.edit("\nchecks:", check)
    assert "/etc/quorate/forgotten" in workstation.play(succeeds=False).output
    workstation.edit(check, "\nchecks:")
    assert workstation.on_each("stat -c %Z /etc/quorate/quorate.yaml") == before


def assert_setting_reaches_every_host(workstation: Workstation) -> None:
    workstation.edit("    engine: postgres", "    max_lag: 2MiB\n    engine: postgres")
    assert workstation.play("--check").changed_hosts == ALL
    assert {status(workstation.hosts, name).groups[0].max_lag_bytes for name in THREE_HOSTS} == {1 << 20}
    workstation.play(*QUICKLY)
    assert {status(workstation.hosts, name).groups[0].max_lag_bytes for name in THREE_HOSTS} == {2 << 20}
    assert workstation.order_of("/etc/quorate/quorate.yaml") == ["pg2", "edge1", "pg1"]


def assert_harmful_change_stops_at_the_first_host(workstation: Workstation) -> None:
    """The file is valid, but no host has that interface. The first attempt is interrupted, and leaves that host with the new file."""
    before = workstation.on_each("cat /etc/quorate/quorate.yaml")
    untouched = workstation.on_each("stat -c %Z /etc/quorate/quorate.yaml")
    harmful = "address: 192.0.2.100/24, interface: eth9"
    workstation.edit("address: 192.0.2.100/24", harmful)
    workstation.interrupt_once_copied(harmful)
    assert "vip_link" in workstation.play("-e", "quorate_timeout_s=6", succeeds=False).output
    assert workstation.on_each("cat /etc/quorate/quorate.yaml") == before
    times = workstation.on_each("stat -c %Z /etc/quorate/quorate.yaml")
    assert [name for name in THREE_HOSTS if times[name] != untouched[name]] == ["pg2"]
    assert workstation.hosts.run_on("pg2", "ls /var/cache/quorate").split() == ["files.json", "quorate.deb"]
    workstation.edit(harmful, "address: 192.0.2.100/24")


@pytest.mark.usefixtures("namespaces")
@pytest.mark.parametrize(("coordinator", "end"), [("etcd", "oldest"), ("consul", "newest")])
def test_the_role_creates_a_group_and_touches_nothing_that_is_in_use(coordinator, end, package: Path, tmp_path: Path) -> None:
    program = playbook_program(end)
    (tmp_path / package.name).symlink_to(package)
    script = manual_script("Create a group", "ansible.md").replace("=etcd", f"={coordinator}")
    with debian_hosts(THREE_HOSTS, require_part("Debian 12"), in_memory=True) as hosts:
        hosts.run_on("edge1", "apt-get -y -q purge 'postgresql*' && userdel postgres")
        for name in THREE_HOSTS if coordinator == "etcd" else ():
            install_etcd(hosts, name)
        if coordinator == "consul":
            hosts.run_on("pg1", "pg_conftool set listen_addresses '*' && systemctl restart postgresql")
            hosts.sql("pg1", f"CREATE TABLE orders AS SELECT 42; CREATE ROLE plain; {LEFT_BY_AN_APPLICATION.replace('quorate', 'plain')}")
        postmaster = hosts.run_on("pg1", POSTMASTER)
        variables = environment(program, tmp_path) | connection_settings(hosts)
        exports = shlex.join(f"{name}={value}" for name, value in variables.items() if os.environ.get(name) != value)
        use, release = USES_OF_THE_COORDINATOR[coordinator]

        hosts.sql("pg2", "CREATE TABLE precious AS SELECT 1")
        hosts.run_on("edge1", use)
        refusal = hosts.try_shell(f"set -eu; export {exports}\n{script}", tmp_path)
        assert set(re.findall(r"^fatal: \[(\w+)]", refusal.stdout, re.MULTILINE)) == {"pg2", "edge1"}, refusal.stdout
        assert (refusal.returncode, Run(0, refusal.stdout).changed_hosts) == (2, set())
        hosts.sql("pg2", "DROP TABLE precious")
        hosts.run_on("edge1", release)

        hosts.run_on("pg1", f"echo '{CHANNELS}' > /tmp/answers.yaml")
        run = run_playbook(program, hosts, tmp_path, "-e", '{"quorate_init_options": ["--answers", "/tmp/answers.yaml"]}')
        assert run.exit_code == 0, run.output[-5000:]
        eventually(lambda: [findings(hosts, name) for name in THREE_HOSTS] == [[]] * 3)
        if coordinator == "consul":
            assert (hosts.run_on("pg1", POSTMASTER), hosts.sql("pg2", "TABLE orders")) == (postmaster, "42")
        assert {path.stat().st_mode & 0o077 for path in (tmp_path / "etc", *(tmp_path / "etc" / name for name in SECRETS))} == {0}
        assert run_playbook(program, hosts, tmp_path).changed_hosts == set()
        assert_admits_no_stranger(hosts, coordinator)
        assert_deleted_secret_leaves_the_hosts(program, hosts, tmp_path)
        hosts.sql("pg1", "CREATE TABLE invoices AS SELECT 7")
        with hosts.pager.outage("the primary's host dies"):
            hosts.hosts["pg1"].crash()
            hosts.retry_on("edge1", "quorate status | grep 'primary: pg2'")
        assert hosts.sql("pg2", "TABLE invoices") == "7"


def assert_deleted_secret_leaves_the_hosts(program: Path, hosts: DebianHosts, directory: Path) -> None:
    def present() -> set[str]:
        return {hosts.run_on(name, "cd /etc/quorate; echo *.extra") for name in THREE_HOSTS}

    for name in THREE_HOSTS:
        hosts.run_on(name, "touch /etc/quorate/own.extra")
    (directory / "etc/secret.extra").write_text("a password", encoding="ascii")
    assert run_playbook(program, hosts, directory, "-e", "quorate_settle_s=0").exit_code == 0
    assert present() == {"own.extra secret.extra"}
    (directory / "etc/secret.extra").unlink()
    assert run_playbook(program, hosts, directory, "-e", "quorate_settle_s=0").changed_hosts == ALL
    assert present() == {"own.extra"}
