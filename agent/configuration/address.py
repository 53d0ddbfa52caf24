"""Parsing of the addresses in quorate.yaml. Does not import the configuration model, which would slow `quorate status` down."""

from __future__ import annotations

import re
from ipaddress import ip_address

from agent.toolkit.hosts import is_host


def host_and_port(address: str) -> tuple[str, int]:
    """Split `HOST:PORT` or `[IPV6]:PORT` into host and port. Raises ValueError if the address is invalid."""
    matched = re.fullmatch(r"(?:\[([0-9A-Fa-f:.]+)\]|([^\s:\[\]/@]+)):([0-9]{1,5})", address, re.ASCII)
    if matched is None or not (matched[2] == "*" or is_host(matched[1] or matched[2])) or not 1 <= int(matched[3]) <= 65535:
        raise ValueError("expected HOST:PORT, such as 192.0.2.11:8480 or [2001:db8::1]:8480")
    return matched[1] or matched[2], int(matched[3])


def web_url(text: str) -> str:
    """Return `text` if it is a URL that can be shown to anyone and be given a query. Raises ValueError otherwise."""
    matched = re.fullmatch(r"https?://(\[[0-9A-Fa-f:.]+\]|[^\s:\[\]/@?#]+)(?::([0-9]{1,5}))?(/[\w.~%/-]*)?", text, re.ASCII)
    if matched is None or not is_host(matched[1].strip("[]")) or not 1 <= int(matched[2] or 80) <= 65535:
        raise ValueError("expected an http or https URL without credentials or a query, such as https://db-1.example.org/")
    return text


def docker_address(text: str) -> str:
    """Return `text` if it names one Docker Engine, by its address or its context. Raises ValueError otherwise."""
    if re.fullmatch(r"unix:///\S+|tcp://(\[[0-9A-Fa-f:.]+\]|[^\s:/]+):[0-9]{1,5}|context://[\w.+-]+", text, re.ASCII) is None:
        raise ValueError("expected unix:///path/of/the/socket, tcp://HOST:PORT or context://NAME")
    return text


def is_ip_address(host: str) -> bool:
    """Return whether `host` is an IP address rather than a host name."""
    try:
        ip_address(host)
    except ValueError:
        return False
    return True


def is_local_only(host: str) -> bool:
    """Return whether `host` is localhost, a loopback address or an unspecified address, none of which another host can reach."""
    if not is_ip_address(host):
        return host.lower() == "localhost"
    return ip_address(host).is_loopback or ip_address(host).is_unspecified
