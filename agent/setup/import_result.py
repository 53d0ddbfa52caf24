"""The settings imported from one source, in the structure of quorate.yaml. All importers return this, so one merge serves all.

The rule for importers: a setting is carried over with its meaning, or a remark says that it was not. The remark is a warning if a safety
property is lost.
"""

from __future__ import annotations

import re
import unicodedata
from collections import Counter
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field

from agent.configuration.address import is_ip_address
from agent.configuration.model import Lease
from agent.configuration.references.cross_validation import MIN_TTL_S
from agent.setup.placeholders import REFERENCE, is_password_placeholder, resolve_placeholders
from agent.setup.settings import Settings
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.hosts import is_host
from agent.toolkit.security.secrets import MAX_SECRET_BYTES
from agent.toolkit.text import clean
from agent.toolkit.units import format_duration

type Value = "str | int | bool | list[Value] | dict[str, Value]"
type Keys = dict[str, Value]

SECRETS_DIR = "/etc/quorate"
MAX_NAME_LENGTH = 63
MAX_ENTRIES = 256
"""Limit on the nodes, the groups and the checks of one source."""
WILDCARDS = ("0.0.0.0", "::", "*")  # noqa: S104 - recognised, not bound
NOT_IMPORTED = "not imported"


@dataclass(frozen=True, slots=True)
class ThisHost:
    """The node on which `quorate init` runs. If `is_source`, the file is assumed to be this host's unless it shows otherwise."""

    name: str
    address: str | None = None
    is_source: bool = True

    @property
    def source_address(self) -> str | None:
        """This host's address if the imported file is assumed to belong to this host, and otherwise None.

        It is used when the file itself states no address.
        """
        return self.address if self.is_source else None


@dataclass(frozen=True, slots=True)
class Remark:
    """A note on a setting that was not imported, or that works differently. `setting` is its name in the source."""

    setting: str
    sentence: str
    is_warning: bool = False


@dataclass(slots=True)
class ImportResult:
    """The result of one import. `keys` is a part of quorate.yaml, and `secrets` maps file names to their contents.

    Methods that take values from a source raise ConfigurationError if they are unusable.
    """

    keys: Keys = field(default_factory=dict)
    secrets: dict[str, str] = field(default_factory=dict)
    remarks: list[Remark] = field(default_factory=list)
    unnamed: set[str] = field(default_factory=set)
    """Nodes whose names were derived from their hosts. Another source may know their real names."""
    group_wide: dict[str, tuple[int, ImportResult]] = field(default_factory=dict)
    """By group: settings on which members' files may differ, with this source's authority. Only the highest authority counts."""
    redis_access: dict[str, Keys] = field(default_factory=dict)
    """By Sentinel group: the credentials for its Redis servers, which only checks use."""
    sentinel_ports: dict[str, Keys] = field(default_factory=dict)
    """By Sentinel group: the `port` and `tls` on which this Sentinel answers clients."""

    def put(self, path: Iterable[str], value: Value | None) -> None:
        """Set a value, unless it is None."""
        if value is None:
            return
        *parents, last = path
        section = self.keys
        for step in parents:
            child = section.setdefault(step, {})
            assert isinstance(child, dict), f"{step} holds a value"
            section = child
        section[last] = value

    def new_entry(self, section: str, text: str, entry: Keys) -> str:
        """Add a node, group or check, and return its name. The name is numbered if `to_name(text)` is taken."""
        entries = self.keys.setdefault(section, {})
        assert isinstance(entries, dict)
        if len(entries) >= MAX_ENTRIES:
            raise ConfigurationError((f"the file has more than {MAX_ENTRIES} {section}",))
        name = base = to_name(unicodedata.normalize("NFKC", text))
        number = 1
        while name in entries:
            number += 1
            name = f"{base[: MAX_NAME_LENGTH - 5]}-{number}"
        entries[name] = entry
        return name

    def node_at(self, host: str, name: str | None = None, *, kind: str = "node", index: int = 0) -> str:
        """Return the name of the host's node, and add the node if it is new. `index` selects among several nodes on the host."""
        nodes = self.keys.get("nodes", {})
        assert isinstance(nodes, dict)
        existing = [node_name for node_name, node in nodes.items() if isinstance(node, dict) and node.get("address") == host]
        if index < len(existing):
            return existing[index]
        added = self.new_entry("nodes", name or name_for_host(host, kind), {"address": host})
        if name is None:
            self.unnamed.add(added)
        return added

    def add_members(self, group: str, servers: Iterable[tuple[str, int]], names: Mapping[str, str], kind: str = "node") -> None:
        """Add a member for each host and port. Servers on one host get a node each. `names` has the known node names by host."""
        unique = list(dict.fromkeys(servers))
        hosts = {host: number for number, host in enumerate(dict.fromkeys(host for host, _ in unique))}
        servers_per_host: Counter[str] = Counter()
        for host, port in sorted(unique, key=lambda server: (hosts[server[0]], server[1])):  # each member's file has its own order
            self.put(
                ("groups", group, "members", self.node_at(host, names.get(host), kind=kind, index=servers_per_host[host])), {"port": port}
            )
            servers_per_host[host] += 1

    def put_lease(self, group: str, setting: str, ttl_s: float, renew_s: float) -> None:
        """Set the group's lease ttl and renew interval to the values closest to `ttl_s` and `renew_s` that quorate accepts.

        A time above the default is not imported, because it lengthens every outage, and the period whose writes `async` can lose.
        `setting` is the name of the imported setting, for use in messages.
        """
        if ttl_s <= 0:
            raise ConfigurationError((f"{setting}: expected a time greater than 0",))
        if ttl_s > (default_s := Lease().ttl):
            times = f"after about {format_duration(default_s)} instead of {format_duration(ttl_s)}"
            self.remark(setting, f"not imported; with the default lease.ttl, a dead leader is replaced {times}")
            return
        ttl = max(ttl_s, MIN_TTL_S)
        renew = renew_s if 0 < 2 * renew_s < ttl else round(ttl / 3, 1)
        self.put(("groups", group, "lease", "ttl"), format_duration(ttl))
        self.put(("groups", group, "lease", "renew"), format_duration(renew))
        if (ttl, renew) != (ttl_s, renew_s):
            self.remark(
                setting, f"adjusted to quorate's limits; lease.ttl is {format_duration(ttl)} and lease.renew {format_duration(renew)}"
            )

    def store_secret(self, name: str, secret: str) -> str:
        """Remember a secret that will be written to its own file, and return the path of that file."""
        if is_password_placeholder(secret):
            raise ConfigurationError((f"the value for {name} is a placeholder; render the template first",))
        if re.search("[\0\n\r\ud800-\udfff]", secret) or len(secret.encode()) >= MAX_SECRET_BYTES:
            raise ConfigurationError((f"the value for {name} must be one line of text, shorter than {MAX_SECRET_BYTES} bytes",))
        self.secrets[name] = secret
        return f"{SECRETS_DIR}/{name}"

    def password(self, name: str, password: str | None) -> Keys:
        """Return the keys for a password. A reference to an environment variable is kept, and any other password goes into a file."""
        if password is None:
            return {}
        if REFERENCE.fullmatch(password):
            return {"password": password}
        return {"password_file": self.store_secret(f"{name}.password", password)}

    def login(self, name: str, user: str | None, password: str | None) -> Value | None:
        """Return the configuration keys for a user name and password, or None if neither is given."""
        keys: Keys = {"user": user} if user else {}
        return keys | self.password(name, password) or None

    def remark(self, setting: str, sentence: str) -> None:
        self.remarks.append(Remark(setting, sentence))

    def warn(self, setting: str, sentence: str) -> None:
        """Report a safety property that is lost, or a value that had to be guessed."""
        self.remarks.append(Remark(setting, sentence, is_warning=True))

    def report_unread(self, settings: Settings, remarks: Mapping[str, str], warnings: Mapping[str, str]) -> None:
        """Report the settings of the imported file that the importer did not use.

        `remarks` and `warnings` map a setting's path, or a prefix of it, to the message to show. An empty message marks a setting that can
        be ignored safely, and it is not reported.
        """
        table = {path.lower(): (sentence, messages is warnings) for messages in (remarks, warnings) for path, sentence in messages.items()}
        paths_by_message: dict[tuple[str, bool], list[str]] = {}
        for path in settings.unread(table):
            steps = path.lower().split(".", 8)
            prefixes = (".".join(steps[:length]) for length in range(len(steps), 0, -1))
            entry = next((table[prefix] for prefix in prefixes if prefix in table), (NOT_IMPORTED, False))
            paths_by_message.setdefault(entry, []).append(settings.prefix + path)
        self.remarks += [
            Remark(", ".join(paths), sentence, is_warning) for (sentence, is_warning), paths in paths_by_message.items() if sentence
        ]


def to_name(text: str) -> str:
    """Convert text to a valid name for quorate.yaml: lower-case letters, digits, `-` and `_`."""
    cleaned = re.sub(r"[^a-z0-9_-]+", "-", text.lower()).strip("-_")
    return cleaned[:MAX_NAME_LENGTH].rstrip("-_") or "node"


def name_for_host(host: str, kind: str = "node") -> str:
    """Return a node name derived from a host name or IP address, for a node that the imported configuration does not name."""
    return to_name(f"{kind}-{host}" if is_ip_address(host) else host)


def host_of(text: str, location: str) -> str:
    """Return the text as a host name or IP address. Raises ConfigurationError."""
    host = resolve_placeholders(text, location)
    if not is_host(host):
        raise ConfigurationError((f"{location}: expected a host name or an IP address, not {clean(host, 60) or 'an empty value'}",))
    return host


def host_and_port(text: str, port: int, location: str) -> tuple[str, int]:
    """Split `HOST:PORT` or `[ADDRESS]:PORT`. A host alone gets the given port. Raises ConfigurationError."""
    if matched := re.fullmatch(r"(\[[^\]]+\]|[^:]+)(?::([0-9]{1,5}))?", text):
        text = matched[1].strip("[]")
        port = int(matched[2] or port)
    return text if text in WILDCARDS else host_of(text, location), port
