"""The provider for Rackspace Spot, which auctions servers. A refresh token is exchanged for an ID token that expires within days.

Undocumented API states are not trusted: server counts decide, and "Fulfilled" alone does not mean that a server exists.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import field
from datetime import datetime
from pathlib import Path
from typing import ClassVar, Literal, Self

from pydantic import Field, SecretStr, TypeAdapter, ValidationError, model_validator
from pydantic.dataclasses import dataclass as parsed

from agent.toolkit.clients.http_response import HttpResponse
from agent.toolkit.files import open_regular
from agent.toolkit.security.masking import remember
from agent.toolkit.text import clean
from checks.cloudspace.api_objects import Metadata, ObjectList
from checks.cloudspace.facts import Leaving, ProviderFacts, ProviderPool
from checks.cloudspace.provider import Provider, ProviderOptions
from checks.http_client import BaseUrl, HttpClient, HttpSession, parse_json, server_time_of
from checks.network import ProbeFailed, Progress, Reason
from checks.secret_file import at_most_one, secret_of
from checks.tls_trust import TlsCheckOptions

MAX_PAGES = 20
NOTICE_PERIOD_S = 360.0
"""How long before it reclaims a server the provider sends a notice."""
MAX_NOTICE_AGE_S = 1800.0
"""An older notice is about a server that is gone by now, or that was not reclaimed after all."""
NOTICES_TAIL_BYTES = 64 << 10
"""How much of the end of the notices file is read."""
_NAMESPACED = "/apis/ngpc.rxt.io/v1/namespaces"


class SpotOptions(TlsCheckOptions, ProviderOptions):
    """Rackspace Spot."""

    pool_labels: ClassVar[tuple[str, ...]] = ("nodepool.ngpc.rxt.io/name",)

    type: Literal["spot"]
    organisation: str = Field(min_length=1)
    """The name or ID of the organisation that owns the cloudspace."""
    token: SecretStr | None = None
    """The refresh token. Prefer token_file."""
    token_file: Path | None = None
    """A file whose first line is the refresh token from the Spot console."""
    pools: Mapping[str, str] = {}
    """Your own names for the node pools, each mapped to the pool's ID (a UUID)."""
    notices_file: Path | None = None
    """A file to which your webhook appends the provider's preemption notices, one per line."""
    api_url: BaseUrl = "https://spot.rackspace.com"
    """The URL of the Spot API."""
    login_url: BaseUrl = "https://login.spot.rackspace.com"
    """The URL at which the refresh token is exchanged."""
    client_id: str = "mwG3lUMV8KyeMqHe4fJ5Bb3nM1vBvRNa"
    """The public OAuth client ID for that exchange."""

    @model_validator(mode="after")
    def _validate_combination(self) -> Self:
        at_most_one("token", self.token, self.token_file)
        if self.token is None and self.token_file is None:
            raise ValueError("expected token_file, with the refresh token from the Spot console")
        return self

    def connect(self, cloudspace: str) -> Provider:
        return Spot(cloudspace, self)


# ------------------------------------------------------------ API objects


@parsed(frozen=True)
class _Server:
    name: str = Field(default="", alias="serverName")
    address: str = Field(default="", alias="IP")


@parsed(frozen=True)
class _Bid:
    won: int | None = Field(default=None, alias="wonCount")


@parsed(frozen=True)
class _CloudspaceStatus:
    phase: str = ""
    reason: str = ""
    first_ready: datetime | None = Field(default=None, alias="firstReadyTimestamp")
    servers: dict[str, _Server] | None = Field(default=None, alias="assignedServers")
    bids: dict[str, _Bid] | None = None


@parsed(frozen=True)
class _CloudspaceSpec:
    region: str = ""


@parsed(frozen=True)
class _Cloudspace:
    metadata: Metadata
    spec: _CloudspaceSpec = field(default_factory=_CloudspaceSpec)
    status: _CloudspaceStatus = field(default_factory=_CloudspaceStatus)


@parsed(frozen=True)
class _Autoscaling:
    enabled: bool = False
    min: int | None = Field(default=None, alias="minNodes")
    max: int | None = Field(default=None, alias="maxNodes")


@parsed(frozen=True)
class _PoolSpec:
    cloudspace: str = Field(alias="cloudSpace")
    desired: int = 0
    bid_price: str = Field(default="", alias="bidPrice")
    server_class: str = Field(default="", alias="serverClass")
    autoscaling: _Autoscaling | None = None


@parsed(frozen=True)
class _PoolStatus:
    bid_status: str = Field(default="", alias="bidStatus")
    won: int | None = Field(default=None, alias="wonCount")
    reserved: int | None = Field(default=None, alias="reservedCount")


@parsed(frozen=True)
class _Pool:
    metadata: Metadata
    spec: _PoolSpec
    status: _PoolStatus = field(default_factory=_PoolStatus)


@parsed(frozen=True)
class _Token:
    id_token: str = field(repr=False)


@parsed(frozen=True)
class _OrganisationMetadata:
    namespace: str = ""


@parsed(frozen=True)
class _Organisation:
    id: str
    name: str = ""
    display_name: str = ""
    metadata: _OrganisationMetadata = field(default_factory=_OrganisationMetadata)


@parsed(frozen=True)
class _Organisations:
    organizations: tuple[_Organisation, ...]


@parsed(frozen=True)
class _Notice:
    """A preemption notice, as the provider's webhook sends it."""

    cloudspace: str
    server: str = Field(alias="Server")
    time: datetime = Field(alias="Time")
    address: str = Field(default="", alias="IP")


_TOKEN = TypeAdapter(_Token)
_ORGANISATIONS = TypeAdapter(_Organisations)
_NOTICE = TypeAdapter(_Notice)
_CLOUDSPACE = TypeAdapter(_Cloudspace)
_POOLS = TypeAdapter(ObjectList[_Pool])


# ------------------------------------------------------------ queries


class Spot(Provider):
    """Queries one cloudspace. Caches the ID token and the organisation's namespace."""

    target = "the provider's API"

    def __init__(self, cloudspace: str, options: SpotOptions) -> None:
        self._cloudspace = cloudspace
        self._options = options
        self._api = HttpClient(self.target, options.api_url, options.client_tls)
        self._login = HttpClient("the provider's login service", options.login_url, options.client_tls)
        self._cached_token: tuple[str, str] | None = None
        """The refresh token, and the ID token that it was exchanged for."""
        self._namespace = ""

    async def query(self, progress: Progress) -> ProviderFacts:
        had_token = self._cached_token is not None
        try:
            return await self._query(progress)
        except _TokenExpiredError:
            if not had_token:
                raise
        return await self._query(progress)  # the cached ID token has expired

    async def _query(self, progress: Progress) -> ProviderFacts:
        token = await self._id_token(progress)
        async with self._api.open(progress, {"Authorization": f"Bearer {token}"}) as session:
            if not self._namespace:
                self._namespace = await self._find_namespace(session)
            response = await session.get(f"{_NAMESPACED}/{self._namespace}/cloudspaces/{self._cloudspace}")
            if response.status == 404:
                self._namespace = ""
                where = f"{self._cloudspace} in {self._options.organisation}"
                raise ProbeFailed(Reason.LOCAL, f"cloudspace {where} does not exist; check the name and the organisation")
            cloudspace = parse_json(_CLOUDSPACE, self._require_ok(response), self.target)
            pools = [self._spot_pool(pool, cloudspace) for pool in await self._pools(session, "spotnodepools")]
            pools += [
                self._pool(pool, pool.status.reserved, bid_status=None, price="")
                for pool in await self._pools(session, "ondemandnodepools")
            ]
        return self._facts(cloudspace, tuple(pools), server_time_of(response, self.target))

    async def _id_token(self, progress: Progress) -> str:
        secret = secret_of("token_file", self._options.token, self._options.token_file)
        refresh_token = secret.get_secret_value() if secret is not None else ""
        if self._cached_token is None or self._cached_token[0] != refresh_token:
            form = {"grant_type": "refresh_token", "client_id": self._options.client_id, "refresh_token": refresh_token}
            async with self._login.open(progress) as session:
                response = await session.request("POST", f"{self._options.login_url}/oauth/token", form=form)
            if response.status in {400, 401, 403}:
                raise ProbeFailed(Reason.LOGIN, "the provider rejects the Spot token; create a new one in its console")
            if response.status != 200:
                raise ProbeFailed(Reason.FAILED, f"the provider's login service returned HTTP {response.status}")
            self._cached_token = refresh_token, parse_json(_TOKEN, response, "the provider's login service").id_token
            remember((self.target, "ID token"), (self._cached_token[1],))
        return self._cached_token[1]

    async def _find_namespace(self, session: HttpSession) -> str:
        wanted = self._options.organisation
        response = self._require_ok(await session.get("/apis/auth.ngpc.rxt.io/v1/organizations"))
        organisations = parse_json(_ORGANISATIONS, response, self.target).organizations
        for organisation in organisations:
            if wanted in {organisation.id, organisation.name, organisation.display_name, organisation.metadata.namespace}:
                return organisation.metadata.namespace or organisation.id.lower().replace("_", "-")
        names = clean(", ".join(organisation.name or organisation.id for organisation in organisations[:5]), 100) or "none"
        raise ProbeFailed(Reason.LOCAL, f"the Spot token does not belong to an organisation {wanted}; it belongs to {names}")

    async def _pools(self, session: HttpSession, kind: str) -> list[_Pool]:
        """Return this cloudspace's pools of one kind. The API's own filter needs a label that not every pool has."""
        pools: list[_Pool] = []
        continue_token = ""
        for _ in range(MAX_PAGES):
            path = f"{_NAMESPACED}/{self._namespace}/{kind}{f'?continue={continue_token}' if continue_token else ''}"
            page = parse_json(_POOLS, self._require_ok(await session.get(path)), self.target)
            pools += (pool for pool in page.items if pool.spec.cloudspace == self._cloudspace)
            continue_token = page.metadata.following
            if not continue_token:
                break
        return pools

    def _require_ok(self, response: HttpResponse) -> HttpResponse:
        if response.status == 200:
            return response
        if response.status == 401:
            self._cached_token = None
            raise _TokenExpiredError(Reason.LOGIN, "the provider rejects the Spot token; create a new one in its console")
        if response.status == 403:
            raise ProbeFailed(Reason.LOGIN, f"the Spot token has no access to organisation {self._options.organisation}")
        raise ProbeFailed(Reason.FAILED, f"{self.target} returned HTTP {response.status}")

    # ------------------------------------------------------------ building the facts

    def _facts(self, cloudspace: _Cloudspace, pools: tuple[ProviderPool, ...], now_wall_s: float) -> ProviderFacts:
        status = cloudspace.status
        return ProviderFacts(
            now_wall_s=now_wall_s,
            phase="Deleting" if cloudspace.metadata.deleted is not None else status.phase or "none",
            reason=status.reason,
            region=cloudspace.spec.region,
            created_wall_s=_wall_s(cloudspace.metadata.created),
            was_ready=status.first_ready is not None or status.phase == "Ready",
            pools=pools,
            leaving=tuple(self._reclaimed_nodes(status.servers or {}, now_wall_s)),
        )

    def _name_of(self, pool: _Pool) -> str:
        name_in_api = pool.metadata.name
        return next((name for name, pool_id in self._options.pools.items() if pool_id == name_in_api), name_in_api)

    def _spot_pool(self, pool: _Pool, cloudspace: _Cloudspace) -> ProviderPool:
        bid = (cloudspace.status.bids or {}).get(pool.metadata.name, _Bid())
        won = pool.status.won if pool.status.won is not None else bid.won
        return self._pool(pool, won, bid_status=pool.status.bid_status, price=pool.spec.bid_price)

    def _pool(self, pool: _Pool, won: int | None, *, bid_status: str | None, price: str) -> ProviderPool:
        autoscaling = pool.spec.autoscaling if pool.spec.autoscaling is not None and pool.spec.autoscaling.enabled else None
        return ProviderPool(
            name=self._name_of(pool),
            wanted=pool.spec.desired if autoscaling is None else None,
            min=autoscaling.min if autoscaling else None,
            max=autoscaling.max if autoscaling else None,
            label=pool.metadata.name,
            won=won,
            bid_status=bid_status,
            bid_usd_per_hour=price,
            server_class=pool.spec.server_class,
            created_wall_s=_wall_s(pool.metadata.created),
            is_on_demand=bid_status is None,
        )

    def _reclaimed_nodes(self, servers: Mapping[str, _Server], now_wall_s: float) -> Iterator[Leaving]:
        """Yield the nodes that the cloudspace still has, and for which the provider has sent a preemption notice."""
        for notice in read_notices(self._options.notices_file):
            sent_wall_s = notice.time.timestamp()
            if notice.cloudspace != self._cloudspace or abs(now_wall_s - sent_wall_s) > MAX_NOTICE_AGE_S:
                continue
            server = servers.get(notice.server) or next((other for other in servers.values() if other.address == notice.address), None)
            if server is not None:
                yield Leaving(server.name or notice.server, sent_wall_s + NOTICE_PERIOD_S)


class _TokenExpiredError(ProbeFailed):
    """The ID token is no longer accepted."""


def read_notices(path: Path | None) -> tuple[_Notice, ...]:
    """Return the last notice for each server from the end of the file. Invalid lines are skipped, because anyone may call a webhook."""
    if path is None:
        return ()
    try:
        with open_regular(path) as file:
            file.seek(max(0, path.stat().st_size - NOTICES_TAIL_BYTES))
            lines = file.read(NOTICES_TAIL_BYTES).splitlines()
    except FileNotFoundError:  # nothing was ever sent
        return ()
    except OSError as error:
        raise ProbeFailed(Reason.LOCAL, f"cannot read notices_file {path}: {error.strerror}") from None
    notices: dict[str, _Notice] = {}
    for line in lines:
        try:
            notice = _NOTICE.validate_json(line)
        except ValidationError:
            continue
        notices[notice.server] = notice
    return tuple(notices.values())


def _wall_s(moment: datetime | None) -> float | None:
    return None if moment is None else moment.timestamp()
