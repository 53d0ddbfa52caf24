"""Generates the scenario of an ordinary day: the busy profile with random disturbances, none of which may cause a failover or a finding."""

import random
from collections.abc import Callable

import yaml

from tests.lab.scenario import Scenario, parse
from tests.servers.postgres import PASSWORDS

ROUND_S = 30
MAX_STALL_S = 3.0
MAX_GENERAL_STALL_S = 20.0
"""A stall of all hosts may outlast the lease, because no other member can take over."""
VIP = "192.0.2.100"
CLIENT = {
    "dsn": f"host={VIP} user=quorate password={PASSWORDS['quorate']} dbname=postgres sslmode=verify-full sslrootcert=CA_FILE",
    "query": "SELECT 1",
}
SERVE_TLS = f"""
cd "$LAB"
test -e db.key || openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=db -addext subjectAltName=IP:{VIP} -keyout db.key -out db.crt
chown --reference "$DATA" db.key db.crt
printf '%s\\n' "ssl = on" "ssl_key_file = '$LAB/db.key'" "ssl_cert_file = '$LAB/db.crt'" >> "$CONF"
sed -i "s|CA_FILE|$LAB/db.crt|" "$QUORATE_CONFIG"
"""
DECLARE_PATHS = """
echo "preconditions: {accept: [{name: same_settings, subject: archive_command, why: own path}]}" >> "$QUORATE_CONFIG"
"""
"""The hosts share one file system, so each has its own path to pgbackrest.conf."""
HOSTS = ("leader", "leader", "h2", "h3", "all")
RECORD_PRIMARY = 'sql "SELECT pg_postmaster_start_time()" > $LAB/started; quorate backup setup main'
CHECK_PRIMARY = 'prints "$(< $LAB/started)" sql "SELECT pg_postmaster_start_time()"; prints 1 status epoch; no_precondition_has_failed'
MAINTENANCE = (
    "dirty 300; sql CHECKPOINT",
    "dirty 200; sql 'VACUUM pgbench_accounts'",
    "sql 'CREATE INDEX CONCURRENTLY by_branch ON pgbench_accounts (bid, aid)'; sql 'DROP INDEX CONCURRENTLY by_branch'",
    "sql 'CREATE TABLE bulk AS SELECT * FROM pgbench_accounts WHERE aid % 3 = 0'; sql 'DROP TABLE bulk'",
    "quorate backup run main",
)

RawStep = dict[str, object]

MEMBERS = ("h1", "h2", "h3")
GENERAL_STALLS: tuple[tuple[RawStep, ...], ...] = (
    ({"fault": "freeze_host", "host": MEMBERS},),
    ({"fault": "loss", "host": MEMBERS, "share": "100%"},),
    ({"fault": "partition", "a": "h1", "b": MEMBERS}, {"fault": "partition", "a": "h2", "b": MEMBERS}),
)
"""All hosts are paused, are cut off from everything, or lose each other."""


def _heal_after(seconds: float) -> RawStep:
    return {"wait": f"{seconds:.1f}s", "fault": "heal"}


def _maintenance(rng: random.Random) -> list[RawStep]:
    return [{"host": "leader", "shell": rng.choice(MAINTENANCE)}]


def _cpu_hog(rng: random.Random) -> list[RawStep]:
    return [{"fault": "cpu_hog", "host": rng.choice(HOSTS)}, _heal_after(rng.uniform(5, 20))]


def _disk_stall(rng: random.Random) -> list[RawStep]:
    disks = rng.choice((["data"], ["state", "coordinator"], ["data", "state", "coordinator"]))
    return [{"fault": "disk_stall", "host": rng.choice(HOSTS), "disks": disks}, _heal_after(rng.uniform(1, MAX_STALL_S))]


def _network_stall(rng: random.Random) -> list[RawStep]:
    host = rng.choice(HOSTS)
    step: RawStep = {"fault": "loss", "host": host, "share": "100%"}
    return [step, _heal_after(rng.uniform(1, MAX_STALL_S))]


def _general_stall(rng: random.Random) -> list[RawStep]:
    first, *rest = rng.choice(GENERAL_STALLS)
    return [first, *({"wait": "0s", **step} for step in rest), _heal_after(rng.uniform(MAX_STALL_S, MAX_GENERAL_STALL_S))]


def _storm(rng: random.Random) -> list[RawStep]:
    return [{"fault": "storm", "per_core": rng.choice((50, 100))}, _heal_after(rng.uniform(5, 20))]


def _agent_restart(rng: random.Random) -> list[RawStep]:
    return [{"fault": "kill_agent", "host": rng.choice(HOSTS[:-1])}]


def _coordinator_restart(rng: random.Random) -> list[RawStep]:
    return [{"fault": "coordinator_down", "host": rng.choice(("coordinator_leader", *HOSTS[:-1]))}, _heal_after(rng.uniform(1, 10))]


DISTURBANCES: tuple[Callable[[random.Random], list[RawStep]], ...] = (
    *(_maintenance,) * 3,
    *(_cpu_hog, _disk_stall, _network_stall, _agent_restart, _coordinator_restart, _storm),
    *(_general_stall,) * 2,
)


def generate(duration_s: float, seed: int) -> Scenario:
    """Return the scenario for this seed. It verifies after each disturbance that the primary has neither changed nor restarted."""
    rng = random.Random(seed)  # noqa: S311 (not used for security)
    steps: list[RawStep] = [{"at": "0s", "host": "h1", "shell": RECORD_PRIMARY}]
    for start_s in range(ROUND_S, int(duration_s), ROUND_S):
        first, *rest = rng.choice(DISTURBANCES)(rng)
        steps += [{"at": f"{start_s}s", **first}, *rest, {"wait": "8s", "after": "whole", "host": "h1", "shell": CHECK_PRIMARY}]
    tree = {
        "busy": {},
        "backups": True,
        "before": [{"host": host, "shell": SERVE_TLS + DECLARE_PATHS} for host in MEMBERS],
        "start": {"leader": "h1"},
        "group": {"follows_leader": {"vip": f"{VIP}/24", "dns": "bind"}, "client": CLIENT},
        "steps": steps,
        "until": "whole",
        "downtime_differs": {"shorter": "A stall of up to 3 s can end before a probe or a commit counts as blocked."},
        "expect": {"leader_changes": 0, "acknowledged_lost_max": 0, "writable_overlap_s_max": 0},
    }
    return parse(yaml.safe_dump(tree), "the harmless soak")
