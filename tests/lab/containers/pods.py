"""A substitute for a kubelet. It converts the pods of config/kubernetes to Compose services with the same users and privileges.

Their names, commands and volumes are kept too.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from actions.ownership import set_path_owner
from tests.servers.kubernetes import manifests

Thing = dict[str, Any]


def compose_file(folder: Path) -> Thing:
    """Return the Compose file for the pods. Volumes become subdirectories of `directory`, which must already contain `secrets`."""
    things = manifests("consul.yaml", "postgres.yaml", "haproxy.yaml")
    services: Thing = {}
    for thing in things:
        name = thing["metadata"]["name"]
        if thing["kind"] == "ConfigMap":
            (folder / name).mkdir()
            for file, text in thing["data"].items():
                (folder / name / file).write_text(text)
        elif template := thing["spec"].get("template"):
            for number in range(thing["spec"]["replicas"]):
                services.update(_pod(f"{name}-{number}", name, template["spec"], folder))
    return {"name": "pods", "services": services, "networks": {"default": {"ipam": {"config": [{"subnet": "203.0.113.0/24"}]}}}}


def _pod(pod: str, service: str, spec: Thing, folder: Path) -> Iterator[tuple[str, Thing]]:
    names = [service, f"{pod}.{service}", f"{pod}.{service}.default.svc.cluster.local"]
    yield pod, {"image": "servers", "command": ["sleep", "1h"], "init": True, "hostname": pod, "networks": {"default": {"aliases": names}}}
    before: Thing = {}
    for container in (*spec.get("initContainers", ()), *spec["containers"]):
        name = f"{pod}-{container['name']}"
        rights = container["securityContext"]
        made = {
            "image": container["image"] if container["image"].startswith("quorate") else "servers",
            "entrypoint": container.get("command"),
            "command": container.get("args"),
            "environment": {each["name"]: each.get("value", "default") for each in container.get("env", ())},
            "user": "{runAsUser}:{runAsGroup}".format(**spec["securityContext"]),
            "read_only": rights["readOnlyRootFilesystem"],
            "cap_drop": rights["capabilities"]["drop"],
            "security_opt": ["no-new-privileges"],
            "network_mode": f"service:{pod}",
            "pid": f"service:{pod}" if spec.get("shareProcessNamespace") else None,
            "volumes": [f"{_volume(pod, each['name'], spec, folder)}:{each['mountPath']}" for each in container["volumeMounts"]],
            "depends_on": before,
        }
        if probe := container.get("readinessProbe", {}).get("exec"):
            made["healthcheck"] = {"test": ["CMD", *probe["command"]]}
        yield name, {key: value for key, value in made.items() if value is not None}
        before = {name: {"condition": "service_started" if "restartPolicy" in container else "service_completed_successfully"}}


def _volume(pod: str, name: str, spec: Thing, folder: Path) -> Path:
    """Create the directory of a volume, owned by root and accessible to `fsGroup`, and return its path."""
    volume = next((each for each in spec.get("volumes", ()) if each["name"] == name), {})
    if "configMap" in volume:
        return folder / volume["configMap"]["name"]
    place = folder / ("secrets" if "secret" in volume else f"{pod}-{name}")
    place.mkdir(exist_ok=True)
    for file in place.iterdir():
        set_path_owner(file, 0, spec["securityContext"]["fsGroup"], volume["secret"]["defaultMode"])
    set_path_owner(place, 0, spec["securityContext"]["fsGroup"], 0o2775)
    return place
