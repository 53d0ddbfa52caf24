"""The configuration of Consul's servers on the hosts of a first quorate.yaml: one file, the same on each. And its token's rules."""

from __future__ import annotations

from collections.abc import Mapping
from ipaddress import ip_address

from agent.setup.draft import below
from agent.setup.reading import Keys
from agent.toolkit.errors import UsageError

MOST_SERVERS = 5
"""More make each write slower and save nobody."""

TEXT = """\
# For Consul's servers {names}; `quorate init` made it. To /etc/consul.d on each of them.
server           = true
bootstrap_expect = {count}
retry_join       = [{addresses}]
# Of this host's addresses the one that the others know.
bind_addr = "{{{{ GetAllInterfaces | include \\"address\\" \\"^({pattern})(/|$)\\" | attr \\"address\\" }}}}"
# Its elections take 3 s, not 14 s.
performance {{ raft_multiplier = 1 }}
# A server that was dead for some seconds keeps its vote.
autopilot {{ cleanup_dead_servers = false }}
"""
POLICY = """\
# What quorate may do in Consul; `quorate init` made it. `consul acl policy create -name quorate -rules @FILE`
# Leases, votes, heartbeats and history, and the sessions that hold them:
key_prefix "{prefix}/" {{ policy = "write" }}
session_prefix "" {{ policy = "write" }}
# Only for `quorate status`, which warns of settings that make Consul slow:
agent_prefix "" {{ policy = "read" }}
operator = "read"
"""


def consul_policy(keys: Keys) -> str:
    """The rules for the token of this configuration."""
    return POLICY.format(prefix=below(keys, "coordination").get("consul", {}).get("prefix", "quorate"))


def consul_configuration(addresses: Mapping[str, str]) -> str:
    """The file's text. `addresses`: of all hosts, by name. Raises UsageError."""
    count = min(len(addresses) - 1 + len(addresses) % 2, MOST_SERVERS)  # an even number bears no more losses than one less
    if count < 3:
        raise UsageError("--consul-config: Consul's servers need three hosts: name the others by --member and --witness")
    servers = dict([*addresses.items()][:count])
    for name, address in servers.items():
        try:
            ip_address(address)
        except ValueError:
            raise UsageError(f"--consul-config: {name} has the name {address}, and Consul's servers need its address") from None
    return TEXT.format(
        names=", ".join(servers),
        count=count,
        addresses=", ".join(f'"{address}"' for address in servers.values()),
        pattern="|".join(address.replace(".", "[.]") for address in servers.values()),
    )
