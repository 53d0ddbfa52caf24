"""A substitute for a kubelet. It converts the pods of config/kubernetes to Compose services with the same users and privileges.

Their names, commands and volumes are kept too.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from typing import Any

from actions.ownership import set_path_owner
from tests.servers.kubernetes import manifests

JsonObject = dict[str, Any]


def compose_file(directory: Path) -> JsonObject:
    """Return the Compose file for the pods. Volumes become subdirectories of `directory`, which must already contain `secrets`."""
    objects = manifests("consul.yaml", "postgres.yaml", "haproxy.yaml")
    services: JsonObject = {}
    for manifest in objects:
        name = manifest["metadata"]["name"]
        if manifest["kind"] == "ConfigMap":
            (directory / name).mkdir()
            for file, text in manifest["data"].items():
                (directory / name / file).write_text(text)
        elif template := manifest["spec"].get("template"):
            for number in range(manifest["spec"]["replicas"]):
                services.update(_pod_services(f"{name}-{number}", name, template["spec"], directory))
    return {"name": "pods", "services": services, "networks": {"default": {"ipam": {"config": [{"subnet": "203.0.113.0/24"}]}}}}


def _pod_services(pod: str, service: str, spec: JsonObject, directory: Path) -> Iterator[tuple[str, JsonObject]]:
    names = [service, f"{pod}.{service}", f"{pod}.{service}.default.svc.cluster.local"]
    yield pod, {"image": "servers", "command": ["sleep", "1h"], "init": True, "hostname": pod, "networks": {"default": {"aliases": names}}}
    depends_on: JsonObject = {}
    for container in (*spec.get("initContainers", ()), *spec["containers"]):
        name = f"{pod}-{container['name']}"
        security_context = container["securityContext"]
        definition = {
            "image": container["image"] if container["image"].startswith("quorate") else "servers",
            "entrypoint": container.get("command"),
            "command": container.get("args"),
            "environment": {entry["name"]: entry.get("value", "default") for entry in container.get("env", ())},
            "user": "{runAsUser}:{runAsGroup}".format(**spec["securityContext"]),
            "read_only": security_context["readOnlyRootFilesystem"],
            "cap_drop": security_context["capabilities"]["drop"],
            "security_opt": ["no-new-privileges"],
            "network_mode": f"service:{pod}",
            "pid": f"service:{pod}" if spec.get("shareProcessNamespace") else None,
            "volumes": [
                f"{_create_volume(pod, entry['name'], spec, directory)}:{entry['mountPath']}" for entry in container["volumeMounts"]
            ],
            "depends_on": depends_on,
        }
        if probe := container.get("readinessProbe", {}).get("exec"):
            definition["healthcheck"] = {"test": ["CMD", *probe["command"]]}
        yield name, {key: value for key, value in definition.items() if value is not None}
        depends_on = {name: {"condition": "service_started" if "restartPolicy" in container else "service_completed_successfully"}}


def _create_volume(pod: str, name: str, spec: JsonObject, directory: Path) -> Path:
    """Create the directory of a volume, owned by root and accessible to `fsGroup`, and return its path."""
    volume = next((entry for entry in spec.get("volumes", ()) if entry["name"] == name), {})
    if "configMap" in volume:
        return directory / volume["configMap"]["name"]
    path = directory / ("secrets" if "secret" in volume else f"{pod}-{name}")
    path.mkdir(exist_ok=True)
    for file in path.iterdir():
        set_path_owner(file, 0, spec["securityContext"]["fsGroup"], volume["secret"]["defaultMode"])
    set_path_owner(path, 0, spec["securityContext"]["fsGroup"], 0o2775)
    return path
