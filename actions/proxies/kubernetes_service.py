"""Route clients to the leader through a Kubernetes Service, whose selector names the leader's pod of a StatefulSet.

One patch replaces the selector and stores the epoch in an annotation. It is conditional on the version that was read, so a former leader's
late request is rejected. No other label is kept in the selector: one that the pod lacks would leave the Service without endpoints, and
seeing that would need more privileges than `get` and `patch` on this Service.
"""

from __future__ import annotations

import json
from collections.abc import Mapping
from dataclasses import dataclass, field
from http import HTTPStatus
from typing import Annotated, ClassVar, Final, Self

from pydantic import BaseModel, Field, model_validator

from actions.base import ActionError, Guard
from actions.endpoint import EndpointState, Leader, LeaderEndpoint, RateLimited
from actions.proxies.common import CasConflict, UpdateMark, check_epoch, retry_cas
from actions.proxies.options import BaseUrl, EndpointOptions
from actions.secret_file import read_credential
from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.clients.kubernetes import Access, claim_of, in_cluster
from agent.toolkit.option_types import AbsolutePath
from agent.toolkit.security.tls import Tls
from agent.toolkit.security.tls_options import TlsOptions
from agent.toolkit.text import as_suffix, clean
from agent.toolkit.threads import in_thread
lazy from actions.http_exchange import Request, exchange

POD_LABEL: Final = "statefulset.kubernetes.io/pod-name"
NO_POD: Final = "no-leader"
"""No pod of a StatefulSet has this name. Removing the selector instead would leave the Service's endpoints as they are."""
MARK_ANNOTATION: Final = "quorate/leader"
APPLIED_ANNOTATION: Final = "kubectl.kubernetes.io/last-applied-configuration"

DnsLabel = Annotated[str, Field(pattern=r"^[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?$")]


class KubernetesServiceOptions(EndpointOptions, TlsOptions):
    """Options for a Kubernetes Service that selects the leader's pod. Each member's name must be that of its pod."""

    name: DnsLabel
    """The name of an existing Service. Its manifest should have no selector."""
    namespace: DnsLabel | None = None
    """The namespace of the Service and the pods. Default: that of the agent's pod."""
    url: BaseUrl | None = None
    """The API server. Default: that of the agent's pod, with the pod's service account."""
    token_file: AbsolutePath | None = None
    """With `url`: a file that contains a bearer token. It is read on every use."""

    @model_validator(mode="after")
    def _check_access(self) -> Self:
        if self.url is None and (self.token_file is not None or self.client_tls != Tls()):
            raise ValueError("token_file and the TLS keys require url; without it, the pod's service account is used")
        if self.url is not None and self.namespace is None:
            raise ValueError("url requires namespace")
        return self


@dataclass(frozen=True, slots=True)
class Login:
    """Where the Service is, and the current token."""

    access: Access
    namespace: str
    token: str = field(repr=False)


@dataclass(frozen=True, slots=True)
class Service:
    """What quorate reads of a Service."""

    version: str
    selector: Mapping[str, str]
    annotations: Mapping[str, str]
    is_alias: bool

    @property
    def mark(self) -> UpdateMark | None:
        return UpdateMark.parse(self.annotations.get(MARK_ANNOTATION, ""))

    @property
    def is_selector_in_manifest(self) -> bool:
        """Whether `kubectl apply` has set a selector. Other tools do not keep their manifest in the object."""
        try:
            return bool(json.loads(self.annotations[APPLIED_ANNOTATION])["spec"]["selector"])
        except ValueError, KeyError, TypeError:
            return False

    def points_to(self, leader: Leader) -> bool:
        return self.selector == {POD_LABEL: leader.node} and self.mark == UpdateMark.of(leader)


class KubernetesServiceEndpoint(LeaderEndpoint[KubernetesServiceOptions]):
    """Updates the selector of one Service."""

    kind: ClassVar[str] = "kubernetes_service"
    options_model: ClassVar[type[BaseModel]] = KubernetesServiceOptions
    description: ClassVar[str] = "a Kubernetes Service, through its selector"
    example: ClassVar[str] = """\
- kubernetes_service:           # a Service that selects the leader's pod; the members are named after the pods of a StatefulSet
    name: pg-main               # create it without a selector; the agents need `get` and `patch` on it
    namespace: shop             # default: that of the agent's pod
    url: https://192.0.2.50:6443   # default, also for the next two keys: the pod's API server and service account
    token_file: /etc/quorate/kubernetes.token
    ca: /etc/quorate/kubernetes-ca.pem   # and the other TLS keys, as for the http check
    timeout: 2s                 # a server that does not respond in time is retried at the next poll
    site: dfw                   # only a leader in this site updates it; default: every leader
"""
    poll_interval_s: ClassVar[float] = 2.0  # a deployment tool may reset the selector at any time

    @property
    def name(self) -> str:
        namespace = self._options.namespace
        return f"kubernetes_service {f'{namespace}/' if namespace else ''}{self._options.name}"

    @property
    def _label(self) -> str:
        return f"Service {self._options.name}"

    async def read_state(self, leader: Leader) -> EndpointState:
        _, service = await self._read(leader)
        labels = ", ".join(f"{key}={value}" for key, value in sorted(service.selector.items()))
        return EndpointState(
            service.points_to(leader),
            None if service.mark is None else service.mark.epoch,
            f"{self._label} selects {clean(labels)}" if labels else f"{self._label} has no selector",
            warning=f"`kubectl apply` resets the selector of {self._label}; remove it from the manifest"
            if service.is_selector_in_manifest
            else "",
        )

    async def update(self, leader: Leader, guard: Guard) -> None:
        async def attempt() -> None:
            login, service = await self._read(leader)
            check_epoch(leader, service.mark, self._label)
            if not service.points_to(leader):
                await self._request(login, "PATCH", _patch(service, leader.node, UpdateMark.of(leader)), guard=guard)

        await retry_cas(attempt, self._label)

    async def withdraw(self, former: Leader) -> None:
        async def attempt() -> None:
            login, service = await self._read(former)
            mark = service.mark
            if mark is not None and mark.group == former.group and service.selector.get(POD_LABEL) == former.node:
                await self._request(login, "PATCH", _patch(service, NO_POD, mark))

        await retry_cas(attempt, self._label)

    async def verify_access(self, candidate: Leader) -> None:
        async def attempt() -> None:
            login, service = await self._read(candidate)
            await self._request(login, "PATCH", _patch(service, candidate.node, UpdateMark.of(candidate)), query="&dryRun=All")

        await retry_cas(attempt, self._label)

    async def _read(self, member: Leader) -> tuple[Login, Service]:
        """Return the current credentials and the Service. Raises ActionError if selecting this member's pod would do harm, or nothing."""
        login = await in_thread(self._login)
        pod = claim_of(login.token, "kubernetes.io", "pod", "name")
        if self._options.url is None and pod not in (None, member.node):
            raise ActionError(f"node {member.node} runs in the pod {clean(str(pod))}; name each member after its pod")
        if member.address.split(".")[:2] == [member.node, self._options.name]:
            raise ActionError(f"{self._label} gives the members their addresses; create another Service for the leader")
        service = _parse_service(await self._request(login, "GET"))
        if service.is_alias:
            raise ActionError(f"{self._label} has the type ExternalName, which ignores a selector")
        return login, service

    def _login(self) -> Login:
        options = self._options
        access = in_cluster() if options.url is None else Access(options.url, options.client_tls, token_file=options.token_file)
        if access is None:
            raise ActionError("the agent is not running in a pod with a service account; mount its token, or set `url`")
        token = read_credential("the token", access.token_file) or ""
        namespace = options.namespace or claim_of(token, "kubernetes.io", "namespace")
        if not isinstance(namespace, str):
            raise ActionError("the service account's token does not name its namespace; set `namespace`")
        return Login(access, namespace, token)

    async def _request(self, login: Login, method: str, body: str = "", *, query: str = "", guard: Guard | None = None) -> HttpResponse:
        server = f"the Kubernetes API at {login.access.url}"
        url = f"{login.access.url}/api/v1/namespaces/{login.namespace}/services/{self._options.name}?fieldManager=quorate{query}"
        headers = {"Content-Type": "application/merge-patch+json"} | ({"Authorization": f"Bearer {login.token}"} if login.token else {})
        if guard is not None:
            guard.permit()
        response = await exchange(server, Request(method, url, body, tls=login.access.tls), headers, self._options.timeout)
        service = f"{self._label} in the namespace {login.namespace}"
        match response.status:
            case HTTPStatus.OK:
                return response
            case HTTPStatus.CONFLICT if method == "PATCH":
                raise CasConflict
            case HTTPStatus.UNAUTHORIZED:
                raise ActionError(f"{server} rejected the credentials as invalid or expired")
            case HTTPStatus.NOT_FOUND:
                raise ActionError(f"{service} does not exist; create it without a selector")
            case HTTPStatus.FORBIDDEN:  # also from an admission policy, which only the server's message tells apart
                raise ActionError(f"the agent may not {method.lower()} {service}{_reason(response)}")
            case HTTPStatus.TOO_MANY_REQUESTS:
                raise RateLimited(f"{server} is throttling this account", response.retry_after_s(1))
        raise ActionError(f"{server} returned HTTP {response.status}{_reason(response)}")


def _patch(service: Service, pod: str, mark: UpdateMark) -> str:
    """Return the JSON merge patch that makes this version of the Service select only `pod`."""
    metadata = {"resourceVersion": service.version, "annotations": {MARK_ANNOTATION: mark.text}}
    return json.dumps({"metadata": metadata, "spec": {"selector": {**dict.fromkeys(service.selector), POD_LABEL: pod}}})


def _parse_service(response: HttpResponse) -> Service:
    try:
        raw = json.loads(response.body)
        metadata = raw["metadata"]
        selector = dict(raw["spec"].get("selector", {}))
        return Service(metadata["resourceVersion"], selector, dict(metadata.get("annotations", {})), raw["spec"]["type"] == "ExternalName")
    except ValueError, KeyError, TypeError, AttributeError:
        raise ActionError("the Kubernetes API did not return a Service; check `url`") from None


def _reason(response: HttpResponse) -> str:
    try:
        return as_suffix(str(json.loads(response.body)["message"]))
    except ValueError, KeyError, TypeError:
        return ""
