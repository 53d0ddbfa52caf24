"""Imports the section of patroni.yml that says how to reach Consul or etcd."""

from __future__ import annotations

import re
from collections.abc import Mapping
from urllib.parse import unquote

from agent.setup.etcd_server import CLIENT_PORT
from agent.setup.import_result import WILDCARDS, ImportResult, Keys, Value, host_and_port
from agent.setup.placeholders import resolve_placeholders
from agent.setup.settings import Settings
from agent.toolkit.hosts import with_port

ETCD_SECTIONS = ("etcd", "etcd3")
"""In the order in which Patroni looks for them, after `consul`."""
_UNSUPPORTED = "quorate uses Consul or etcd instead; run a server of either on three hosts (docs/install.md)"
REMARKS: Mapping[str, str] = {
    **dict.fromkeys(("zookeeper", "exhibitor", "kubernetes", "raft"), _UNSUPPORTED),
    "namespace": "not imported; quorate stores all keys under its own `prefix`, below quorate/",
    "consul": "not imported; if it is needed to reach Consul, set it in coordination.consul",
    **dict.fromkeys(ETCD_SECTIONS, "not imported; Patroni ignores it, or it has no counterpart in coordination.etcd"),
    **dict.fromkeys(
        (f"{section}.{key}" for section in ETCD_SECTIONS for key in ("srv", "srv_suffix", "discovery_srv")),
        "not imported; quorate does not look up etcd's servers in DNS",
    ),
}
_URL = re.compile(r"(?:(?P<scheme>\w+)://)?(?:(?P<user>[^:/]*):(?P<password>.*)@)?(?P<server>[^/@]*)/?")


def read(settings: Settings, reading: ImportResult, group: str) -> None:
    """Import the section that Patroni uses. Raises ConfigurationError."""
    if settings.has("consul"):
        _read_consul(settings, reading, group)
    elif section := next(filter(settings.has, ETCD_SECTIONS), None):
        _read_etcd(settings, reading, section)


def _read_consul(settings: Settings, reading: ImportResult, group: str) -> None:
    path = ("coordination", "consul")
    url = settings.text("consul.url")
    if url is None:
        host, port = host_and_port(settings.text("consul.host") or "127.0.0.1", settings.number("consul.port", 8500), "consul.host")
        url = f"{(settings.text('consul.scheme') or 'http').lower()}://{with_port(host, port)}"
    reading.put((*path, "url"), url)
    if token := settings.verbatim("consul.token"):
        reading.put((*path, "token_file"), reading.store_secret("consul.token", token))
    if url.startswith("https:"):
        cert = settings.text("consul.cert")
        reading.put((*path, "ca"), settings.text("consul.cacert"))
        reading.put((*path, "cert"), cert)
        reading.put((*path, "key"), settings.text("consul.key") or cert)  # the certificate's file may contain the key
        if settings.flag("consul.verify") is False:
            reading.remark("consul.verify", "quorate always verifies Consul's certificate; set coordination.consul.ca")
    if settings.flag("consul.register_service"):
        reading.put(("groups", group, "follows_leader"), [{"consul_service": {"name": group}}])
        reading.remark("consul.register_service", f"only the primary is registered as service {group} in the Consul catalogue")


def _read_etcd(settings: Settings, reading: ImportResult, section: str) -> None:
    etcd: Keys = {"url": []}
    login = settings.text(f"{section}.username"), settings.verbatim(f"{section}.password")
    urls: list[str] = []
    key = next((key for key in ("proxy", "url", "hosts", "host") if settings.has(f"{section}.{key}")), "host")
    path = f"{section}.{key}"
    for entry in _entries(settings, path):
        url, url_login = _etcd_url(settings, section, path, entry)
        urls.append(url)
        login = url_login or login
    if key == "proxy":
        reading.remark(path, "not imported; etcd's proxies do not forward the JSON API that quorate uses")
    elif urls:
        unique: list[Value] = [*dict.fromkeys(urls)]
        etcd["url"] = unique[0] if len(unique) == 1 else unique
        if settings.flag(f"{section}.use_proxies"):
            reading.warn(f"{section}.use_proxies", "these addresses work only if they forward HTTP; otherwise name the servers with --etcd")
        elif len(unique) == 1:
            reading.warn(path, "quorate does not discover etcd's other servers; pass each member's file, or name all servers with --etcd")
    if not etcd["url"] or any(url.startswith("https:") for url in urls):
        cert = settings.text(f"{section}.cert")
        files = {"ca": settings.text(f"{section}.cacert"), "cert": cert, "key": settings.text(f"{section}.key") or cert}
        etcd |= {name: file for name, file in files.items() if file}
    user, password = login
    if user:
        etcd |= {"user": user, **reading.password("etcd", password)}
        reading.remark(f"{section}.username", "this user needs readwrite on the prefix quorate/; --etcd-policy FILE writes the commands")
    if section == "etcd":
        reading.warn(section, "Patroni uses the version 2 API. quorate needs etcd 3.4 or later and version 3, which has its own users")
    reading.put(("coordination", "etcd"), etcd)


def _entries(settings: Settings, path: str) -> list[str]:
    """Return the servers in a list, or in a text that separates them with commas."""
    value = settings.get(path) or []
    items = value if isinstance(value, list) else [value]
    if any(isinstance(item, (dict, list)) for item in items):
        raise settings.error(path, "expected addresses such as 192.0.2.1:2379; if it is a placeholder, render the template first")
    return [entry for item in items if item for entry in re.findall(r"[^\s,]+", resolve_placeholders(str(item), path))]


def _etcd_url(settings: Settings, section: str, path: str, entry: str) -> tuple[str, tuple[str, str] | None]:
    """Return the URL of one server, and the user and password if the entry includes them."""
    matched = _URL.fullmatch(entry)
    if matched is None:
        raise settings.error(path, "expected a host and a port, or a URL without a path")
    scheme = (matched["scheme"] or settings.text(f"{section}.protocol") or "http").lower()
    if scheme not in ("http", "https"):
        raise settings.error(path if matched["scheme"] else f"{section}.protocol", "expected http or https")
    host, port = host_and_port(matched["server"], settings.number(f"{section}.port", CLIENT_PORT), path)
    login = (unquote(matched["user"]), unquote(matched["password"])) if matched["user"] else None
    return f"{scheme}://{with_port('127.0.0.1' if host in WILDCARDS else host, port)}", login
