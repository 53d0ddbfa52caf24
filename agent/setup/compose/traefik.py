"""Recognises Traefik in a Compose project, and the routes and certificates that labels and its own files define."""

from __future__ import annotations

import contextlib
import re
from collections.abc import Iterator, Mapping, Sequence
from pathlib import PurePosixPath
from typing import NamedTuple

from agent.configuration.parsing.document import Tree, UnreadableDocument, read_foreign_document
from agent.setup.compose.constraints import meets_constraints
from agent.setup.compose.draft import StackDraft
from agent.setup.compose.project import Service
from agent.setup.import_result import Keys
from agent.toolkit.security.masking import mask

CONFIG_FILES = ("/etc/traefik/traefik.yml", "/etc/traefik/traefik.yaml", "/traefik.yml", "/traefik.yaml")
PUBLIC_ACME_SERVER = "https://acme-v02.api.letsencrypt.org/directory"
_HOST_NAME = r"[A-Za-z0-9][A-Za-z0-9.-]*"
_HOSTS = re.compile(r"(?<![!\w])Host\(([^)]*)\)")
_MATCHER = re.compile(r"(!?\w+)\(\s*[`\"]([^`\"]*)[`\"][^)]*\)")
_BACKEND_PORT = re.compile(r"traefik\.http\.services\.[^.]+\.loadbalancer\.server\.port")
_RULE = re.compile(r"traefik\.http\.routers\.([^.]+)\.rule")


def is_traefik(service: Service) -> bool:
    return service.image_name == "traefik"


def backend_ports(service: Service) -> tuple[int, ...]:
    """Return the ports to which the service's labels send requests."""
    ports = (value for key, value in _labels(service).items() if _BACKEND_PORT.fullmatch(key))
    return tuple(int(port) for port in ports if re.fullmatch("[0-9]{1,5}", port) and 0 < int(port) < 65536)


def traefik_check(draft: StackDraft, service: Service) -> Keys | None:
    """Return the check for Traefik itself: through its API if that is open, and otherwise of its first entry point."""
    settings = _settings(service)
    entry_points = _entry_points(settings)
    api_port = entry_points.pop("traefik", 8080)
    has_api = _is_on(settings, "api.insecure")
    has_ping = _is_on(settings, "ping") and settings.get("ping.entrypoint", "traefik") == "traefik"
    if has_ping:
        return {"type": "traefik", "level": "deep" if has_api else "liveness", "url": f"http://{service.name}:{api_port}"}
    missing = "--ping" if has_api else "--ping and its API"
    draft.remark(service.name, f"only its port is checked; with {missing}, a check of type traefik also sees its routers")
    port = next(iter((*entry_points.values(), *service.ports)), None)
    return None if port is None else {"type": "tcp", "address": f"{service.name}:{port}"}


class _Proxy(NamedTuple):
    service: Service
    settings: Mapping[str, str]
    suffix: str
    """Ends the names of the checks through this Traefik. The first one has none."""


def add_route_checks(draft: StackDraft, services: Sequence[Service], names: Mapping[str, str]) -> None:
    """Check each router and certificate through each Traefik that serves it. `names` has the main check of each service."""
    traefiks = [service for service in services if is_traefik(service) and service.networks]
    routed = [
        service for service in services if _routers(_labels(service)) and _labels(service).get("traefik.enable", "").lower() != "false"
    ]
    for service in services:
        if is_traefik(service) and not service.networks:
            draft.remark(service.name, "no route is checked through it, because it has a network_mode")
        elif service in routed and not any(map(is_traefik, services)):
            draft.remark(service.name, "its routes are not checked, because no service of this project was recognised as Traefik")
    for traefik in traefiks:
        proxy = _Proxy(traefik, _settings(traefik), "" if traefik is traefiks[0] else f"-{traefik.name}")
        for service in services:
            labels = _labels(service) if service in routed else {}
            # A single Traefik whose configuration cannot be read is what the labels were written for.
            if labels and (proxy.settings or len(traefiks) > 1) and (reason := _why_not_served(draft.project, proxy, service)):
                draft.remark(service.name, f"its routes are not checked through {traefik.name}, {reason}")
                labels = {}
            _add_routers(draft, proxy, service, labels, names)


def _routers(labels: Mapping[str, str]) -> list[str]:
    return [match[1] for key in labels if (match := _RULE.fullmatch(key))]


def _why_not_served(project: str, proxy: _Proxy, service: Service) -> str:
    """Return a clause that says why this Traefik may not serve the service's labels, or "" if it does."""
    settings = proxy.settings
    provider = next((name for name in ("providers.docker", "providers.swarm") if _is_on(settings, name)), None)
    if provider is None:
        return "which has no Docker provider" if settings else "whose configuration was not found"
    labels = _labels(service)
    if settings.get(f"{provider}.exposedbydefault", "").lower() == "false" and labels.get("traefik.enable", "").lower() != "true":
        return "which requires the label traefik.enable=true"
    if constraints := settings.get(f"{provider}.constraints"):
        is_met = meets_constraints(
            constraints, {**service.labels, "com.docker.compose.project": project, "com.docker.compose.service": service.name}
        )
        if not is_met:
            return "whose constraints were not understood" if is_met is None else "whose constraints exclude it"
    preferred = labels.get("traefik.docker.network") or settings.get(f"{provider}.network")
    networks = [name for name in service.networks if preferred in (name, f"{project}_{name}")] or service.networks
    return "which is not on its network" if networks and not set(networks) & set(proxy.service.networks) else ""


def _add_routers(draft: StackDraft, proxy: _Proxy, service: Service, labels: Mapping[str, str], names: Mapping[str, str]) -> None:
    """Add the checks for the routers in these labels and, if the service is this Traefik, in its files."""
    traefik = proxy.service
    from_files = _dynamic_settings(traefik) if service is traefik else {}
    labels = {**labels, **from_files}
    for router in _routers(labels):
        prefix = f"traefik.http.routers.{router}."
        entry_point = _entry_point_of(proxy.settings, labels, router)
        if entry_point is not None and entry_point.uses_tls:
            _add_certificate_checks(draft, proxy, entry_point, labels, router, names[traefik.name])
        is_own = service is traefik or (is_traefik(service) and labels.get(f"{prefix}service", "").endswith("@internal"))
        if is_own and f"{prefix}rule" not in from_files:  # a dashboard, or a redirection
            continue
        if entry_point is None:
            draft.remark(service.name, f"the router {router} is not checked through {traefik.name}, where its entry point was not found")
        elif (check := _route_check(traefik, entry_point, labels, router, draft.checks[names[service.name]])) is None:
            draft.remark(service.name, f"the router {router} is not checked through {traefik.name}, because its rule was not understood")
        else:
            check["requires"] = list(dict.fromkeys((names[traefik.name], names[service.name])))
            draft.add_network_check(traefik, f"{router}-route{proxy.suffix}", check)


class _EntryPoint(NamedTuple):
    name: str
    port: int
    uses_tls: bool


def _entry_point_of(settings: Mapping[str, str], labels: Mapping[str, str], router: str) -> _EntryPoint | None:
    """Return the entry point through which a router is checked: of several, the one on port 443 if the router has TLS."""
    prefix = f"traefik.http.routers.{router}."
    ports = {name: port for name, port in _entry_points(settings).items() if name != "traefik"} or {"http": 80}
    has_tls = labels.get(f"{prefix}tls", "true").lower() != "false" and any(key.startswith(f"{prefix}tls") for key in labels)
    listed = [name.strip().lower() for name in labels.get(f"{prefix}entrypoints", "").split(",") if name.strip()]
    defaults = [name for name in ports if settings.get(f"entrypoints.{name}.asdefault", "").lower() == "true"]
    served = [name for name in listed or defaults or ports if name in ports]
    if not served or (has_tls and not settings):  # the port for TLS cannot be guessed
        return None
    name = next((name for name in served if (ports[name] == 443) == has_tls), served[0])
    return _EntryPoint(name, ports[name], has_tls or any(key.startswith(f"entrypoints.{name}.http.tls") for key in settings))


def _add_certificate_checks(
    draft: StackDraft, proxy: _Proxy, entry_point: _EntryPoint, labels: Mapping[str, str], router: str, proxy_check: str
) -> None:
    """Add a check for each host name of an HTTPS router. Only a certificate from a public ACME server is expected to be trusted."""
    prefix = f"traefik.http.routers.{router}."
    settings = proxy.settings
    resolver = labels.get(f"{prefix}tls.certresolver") or settings.get(f"entrypoints.{entry_point.name}.http.tls.certresolver")
    server = settings.get(f"certificatesresolvers.{resolver}.acme.caserver".lower(), PUBLIC_ACME_SERVER)
    is_trusted = _is_on(settings, f"certificatesresolvers.{resolver}".lower()) and server == PUBLIC_ACME_SERVER
    hosts = (host for match in _HOSTS.finditer(labels[f"{prefix}rule"]) for host in re.findall(r"[`\"]([^`\"]*)[`\"]", match[1]))
    for host in hosts:
        is_known = any(check.get("names") == [host] and check.get("requires") == [proxy_check] for check in draft.checks.values())
        if not is_known and re.fullmatch(_HOST_NAME, host) and not host.endswith("localhost") and mask(host) == host:
            check: Keys = {"type": "tls", "address": f"{proxy.service.name}:{entry_point.port}", "names": [host], "every": "30s"}
            check |= {} if is_trusted else {"verify": False}
            draft.add_network_check(proxy.service, f"{host[-51:]}-certificate{proxy.suffix}", check | {"requires": [proxy_check]})


def _route_check(proxy: Service, entry_point: _EntryPoint, labels: Mapping[str, str], router: str, backend_check: Keys) -> Keys | None:
    prefix = f"traefik.http.routers.{router}."
    matchers = dict(_MATCHER.findall(labels[f"{prefix}rule"].partition("||")[0]))
    if not matchers or not matchers.keys() <= {"Host", "Path", "PathPrefix"}:
        return None
    uses_tls = entry_point.uses_tls
    host = matchers.get("Host", "localhost")
    path = matchers.get("Path") or matchers.get("PathPrefix") or "/"
    if not re.fullmatch(_HOST_NAME, host) or not re.fullmatch(r"/[\w./~-]*", path) or mask(host + path) != host + path:
        return None
    health_path = "/" + str(backend_check.get("url", "")).partition("//")[2].partition("/")[2]
    is_known = backend_check["type"] == "http" and "Path" not in matchers and health_path.startswith(path)
    is_known = is_known and f"{prefix}middlewares" not in labels
    check: Keys = {
        "type": "http",
        "level": "liveness",
        "url": f"{'https' if uses_tls else 'http'}://{proxy.name}:{entry_point.port}{health_path if is_known else path}",
        "headers": {"Host": host},
        # Without a path that is known to work, only a server error proves a fault.
        "expect_status": ["2xx", "3xx"] if is_known else ["2xx", "3xx", "4xx"],
        "every": "15s",
    }
    return check | {"tls_server_name": host, "verify": False} if uses_tls else check


def _labels(service: Service) -> dict[str, str]:
    return {key.lower(): value for key, value in service.labels.items()}


def _settings(service: Service) -> dict[str, str]:
    """Return Traefik's static configuration, with dotted keys in lower case. Traefik uses only one source, and prefers a file."""
    options = (word.removeprefix("--").partition("=") for word in service.command if word.startswith("--"))
    flags = {key.lower(): value or "true" for key, _, value in options}
    for path in (flags["configfile"],) if "configfile" in flags else CONFIG_FILES:
        if (text := service.read_file(str(PurePosixPath("/", path)))) is not None:
            with contextlib.suppress(UnreadableDocument):
                return dict(_flatten(read_foreign_document(text), ""))
    variables = {key.lower(): value for key, value in service.environment.items() if key.startswith("TRAEFIK_")}
    return flags or {key.removeprefix("traefik_").replace("_", "."): value for key, value in variables.items()}


def _dynamic_settings(proxy: Service) -> dict[str, str]:
    """Return what Traefik's file provider reads, in the form of labels."""
    settings = _settings(proxy)
    directory = settings.get("providers.file.directory")
    paths = [settings.get("providers.file.filename", "")] if directory is None else proxy.files_in(str(PurePosixPath("/", directory)))
    labels: dict[str, str] = {}
    for path in paths:
        if path.endswith((".yml", ".yaml")) and (text := proxy.read_file(str(PurePosixPath("/", path)))):
            with contextlib.suppress(UnreadableDocument):
                labels |= _flatten(read_foreign_document(text), "traefik")
    return labels


def _flatten(tree: Tree, key: str) -> Iterator[tuple[str, str]]:
    if isinstance(tree, dict) and tree:
        for name, child in tree.items():
            yield from _flatten(child, f"{key}.{name.lower()}".lstrip("."))
    elif isinstance(tree, list):
        yield key, ",".join(item for item in tree if isinstance(item, str))
    else:
        yield key, tree if isinstance(tree, str) else "true"


def _is_on(settings: Mapping[str, str], name: str) -> bool:
    return settings.get(name, "").lower() == "true" or any(key.startswith(f"{name}.") for key in settings)


def _entry_points(settings: Mapping[str, str]) -> dict[str, int]:
    ports = {}
    for key, value in settings.items():
        name = re.fullmatch(r"entrypoints\.([^.]+)\.address", key)
        port = re.fullmatch(r".*:([0-9]{1,5})(?:/tcp)?", value)
        if name and port and 0 < int(port[1]) < 65536:
            ports[name[1]] = int(port[1])
    return ports
