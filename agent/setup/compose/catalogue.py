"""Chooses the checks for the services of a Compose project.

A check must not raise a false alarm. So a protocol is used only if the file proves how to speak it. Otherwise the check falls back to a
declared port, or to the state of the container. The latter needs Docker's socket, so it is the last resort unless the user asks for it.
"""

from __future__ import annotations

import re
from collections.abc import Mapping, Sequence
from urllib.parse import urlsplit

from agent.setup.compose import traefik
from agent.setup.compose.databases import database_check
from agent.setup.compose.disks import add_disk_checks
from agent.setup.compose.draft import StackDraft, WrittenChecks
from agent.setup.compose.project import Project, Service, mapping
from agent.setup.import_result import Keys
from agent.toolkit.security.masking import mask

IMAGE_PORTS = {
    **dict.fromkeys(("mysql", "mariadb", "percona"), 3306),
    "mongo": 27017,
    "memcached": 11211,
    "rabbitmq": 5672,
    "nats": 4222,
}
"""The ports of images whose port a Compose file seldom declares."""
TEMPLATE_EXIT = "30s"
"""A service that only holds settings for others exits at once. A worker that was stopped has usually run for longer."""
_IMAGE_SERVER = re.compile(r"-|(?:mysqld|mariadbd|mongod|memcached|rabbitmq-server|nats-server)\b|$")
"""The start of a command with which one of these images runs its server."""
_ONE_TIME_NAME = re.compile(r"(?:^|[-_.])(?:init|setup|seed|migrat\w*|bootstrap|create\w*|configurator|install)(?:$|[-_.])", re.IGNORECASE)
_KNOWN_NAME = re.compile(r"(postgres|redis|traefik)(?:ql)?")
_TEST_NAME = re.compile(r"(?:^|[-_.])(?:tests?|e2e|playwright|cypress)$", re.IGNORECASE)
_PLAIN_REQUEST = re.compile(
    r"(?P<program>curl|wget)(?P<before>(?: +-[^ ]+| +/dev/null| +[0-9]+| +-)*)"
    r" +['\"]?(?P<url>(?:http://|localhost|127\.0\.0\.1)[^ '\"$`|&;]+)['\"]?"
    r"(?P<after>(?: +-[^ ]+| +/dev/null| +[0-9]+| +-)*)(?: *[12&]?> *(?:/dev/null|&1))*(?: *\|\| *(?:exit 1|false))?"
)
"""A healthcheck that is one request without headers or credentials, and does nothing with the response."""
_LOCAL_HOSTS = ("localhost", "127.0.0.1", "0.0.0.0", "::1")  # noqa: S104 - only compared


def draft_checks(project: Project, existing: WrittenChecks | None = None, *, docker_socket: bool = False) -> StackDraft:
    """Return the checks for all long-running services. With `docker_socket`, add those that see what a network check cannot."""
    draft = StackDraft(project.name, remarks=list(project.remarks), existing=existing or {})
    awaited = _awaited_jobs(project)
    services = []
    for service in project.services.values():
        if service.replicas == 0:
            draft.remark(service.name, "not monitored, because it has no replicas")
        elif "provider" in service.definition:
            draft.remark(service.name, "not monitored, because a provider runs it without a container")
        elif service.name in awaited or _looks_like_a_job(service):
            draft.remark(service.name, "not monitored, because it seems to run once and exit; if it keeps running, set `restart`")
        else:
            services.append(service)
    names = {service.name: _add_service(draft, project, service) for service in services}
    _add_container_checks(draft, services, names, is_requested=docker_socket)
    traefik.add_route_checks(draft, services, names)
    for service in services:
        add_disk_checks(draft, project, service)
    return draft


def _awaited_jobs(project: Project) -> set[str]:
    return {
        name
        for service in project.services.values()
        for name, dependency in mapping(service.definition.get("depends_on")).items()
        if mapping(dependency).get("condition") == "service_completed_successfully"
    }


def _looks_like_a_job(service: Service) -> bool:
    restart = service.definition.get("restart")
    if service.healthcheck or restart in ("always", "unless-stopped"):
        return False
    if _TEST_NAME.search(service.name):
        return True
    if service.ports:
        return False
    return restart == "no" or _ONE_TIME_NAME.search(service.name) is not None


def _add_service(draft: StackDraft, project: Project, service: Service) -> str:
    """Add the main check of a service, and return its name."""
    check = _network_check(draft, project, service) if service.networks else None
    if check is None:
        name = draft.add_container_check(service, service.name)
        if not (_is_restarted(service) or service.ports or service.healthcheck or service.replicas > 1):  # it may be a template
            draft.checks[name]["may_exit_within"] = TEMPLATE_EXIT
        return name
    name = draft.add_network_check(service, service.name, check)
    if check.get("role") == "standby" and draft.existing.get(name, check).get("type") in ("tcp", "docker"):
        # The existing check takes the place of the new one, and does not see replication.
        draft.add_network_check(service, f"{name}-replication", check | {"requires": [name]})
    return name


def _add_container_checks(draft: StackDraft, services: Sequence[Service], names: Mapping[str, str], *, is_requested: bool) -> None:
    """Add a second check for the faults that only Docker sees or, unless that is requested, a remark that lists them."""
    unwatched = [service for service in services if not draft.has_container_check(service)]
    port_only = [service for service in unwatched if draft.checks[names[service.name]]["type"] == "tcp"]
    faults = {
        "crash loops": [service.name for service in unwatched if _is_restarted(service)],
        "missing replicas": [service.name for service in unwatched if service.replicas > 1],
        "failing healthchecks": [service.name for service in port_only if service.healthcheck],
    }
    if is_requested:
        for service in unwatched:
            if any(service.name in affected for affected in faults.values()):
                # A crash loop also fails the other check, and must not be hidden by it.
                requires = "" if _is_restarted(service) else names[service.name]
                draft.add_container_check(service, f"{service.name}-containers", requires)
    elif unseen := [f"{fault} ({', '.join(affected)})" for fault, affected in faults.items() if affected]:
        listed = " or ".join(filter(None, (", ".join(unseen[:-1]), unseen[-1])))
        draft.remark("containers", f"without --docker-socket, no check detects {listed}")


def _is_restarted(service: Service) -> bool:
    """Return whether Docker restarts the service after a crash. A crash loop may then be too quick for a check of its port."""
    policy = mapping(mapping(service.definition.get("deploy")).get("restart_policy"))
    return str(service.definition.get("restart") or "no").lower() not in ("no", "false") or bool(
        policy and policy.get("condition") != "none"
    )


def _network_check(draft: StackDraft, project: Project, service: Service) -> Keys | None:
    if (check := database_check(draft, project, service)) is not None:
        return check
    if traefik.is_traefik(service):
        return traefik.traefik_check(draft, service)
    if "build" in service.definition and (guess := _KNOWN_NAME.fullmatch(service.name)):
        draft.remark(service.name, f"its Dockerfile does not show that it is {guess[1]}; if it is, add a check of that type")
    if 443 in service.ports:
        draft.remark(service.name, "its certificate is not checked, because its host name is unknown; add a check of type tls")
    routed_ports = traefik.backend_ports(service)
    if (request := health_request(service, (*service.ports, *routed_ports))) is not None:
        port, path = request
        # Many applications reject a Host header that they do not know.
        headers: Keys = {"Host": f"localhost:{port}"}
        return {"type": "http", "url": f"http://{service.name}:{port}{path}", "headers": headers, "expect_status": ["2xx", "3xx"]}
    # Of several ports, some are often optional, such as 443 or a debugger's.
    ports = routed_ports or ((IMAGE_PORTS[service.image_name],) if service.image_name in IMAGE_PORTS else service.ports)
    if service.healthcheck and not routed_ports:
        ports = _served_ports(service)
        if len(ports) != 1:
            return None
    if not ports or (len(ports) > 1 and not routed_ports):
        draft.remark(service.name, "only its container is checked, because it has no healthcheck and no single port")
        return None
    advice = "" if service.image_name in IMAGE_PORTS else "; if it has a health URL, change the check to type http"
    draft.remark(service.name, f"only port {ports[0]} is checked{advice}")
    return {"type": "tcp", "address": f"{service.name}:{ports[0]}"}


def _served_ports(service: Service) -> tuple[int, ...]:
    """Return the ports on which a service with a healthcheck evidently listens for other hosts.

    A port that is only exposed is no evidence, because a worker often shares that part of its definition with a web server.
    """
    if service.image_name in IMAGE_PORTS:
        command = " ".join(service.command)
        sets_address = re.search(r"port|bind|config|(?:^| )-[pfcl]|skip-networking", command) or any(
            "PORT" in key for key in service.environment
        )
        return (IMAGE_PORTS[service.image_name],) if _IMAGE_SERVER.match(command) and not sets_address else ()
    if len(service.published_ports) < len(service.ports):
        return ()
    return tuple(port for port in service.ports if re.search(rf"\b{port}\b", service.healthcheck)) or service.ports


def health_request(service: Service, reachable_ports: tuple[int, ...]) -> tuple[int, str] | None:
    """Return the port and path that the service's healthcheck requests, if another container can make the same request."""
    match = _PLAIN_REQUEST.fullmatch(service.healthcheck.strip())
    if match is None:
        return None
    options = f"{match['before']} {match['after']}"
    if re.search(r" (?:-[HuXd]|--(?:header|user|request|data|post|unix))", options):
        return None
    if match["program"] == "curl" and not re.search(r" (?:-[a-zA-Z]*f|--fail)", options):  # it passes on any status
        return None
    try:
        url = urlsplit(match["url"] if "://" in match["url"] else f"http://{match['url']}")
        port = url.port or 80
    except ValueError:
        return None
    if url.hostname not in (*_LOCAL_HOSTS, service.name) or url.username or port not in reachable_ports:
        return None
    if mask(url.geturl()) != url.geturl():  # a secret must not be copied into quorate.yaml
        return None
    return port, (url.path or "/") + (f"?{url.query}" if url.query else "")
