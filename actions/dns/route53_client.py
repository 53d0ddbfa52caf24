"""The boto3 client for Route 53. It blocks, so it runs in dedicated threads with its own timeouts. Only this module needs boto3."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, NoCredentialsError

from actions.base import ActionError
from actions.dns.records import normalise_name
from actions.dns.route53_options import Route53Options
from actions.dns.zone import ChangeRejected
from actions.endpoint import RateLimited
from agent.toolkit.threads import in_thread
from agent.toolkit.waiting import gather_or_cancel

CLIENT_CONFIG = Config(connect_timeout=2, read_timeout=4, retries={"total_max_attempts": 1}, region_name="us-east-1")
"""The agent does its own retries. The Route 53 API exists in only one region."""
THROTTLING_CODES = frozenset({"Throttling", "ThrottlingException", "PriorRequestNotComplete"})
THROTTLE_DELAY_S = 1.0
"""The least delay. The agent's backoff lengthens it if the throttling continues."""
REQUESTS_PER_S = 5
"""The lowest limit that Amazon has documented for an account."""
PAGE_SIZE = 100
MAX_MESSAGE_LENGTH = 200
INVALID_BATCH_CODE = "InvalidChangeBatch"
OUTDATED_KEY_CODES = frozenset({"InvalidClientTokenId", "SignatureDoesNotMatch", "ExpiredToken"})


class RequestRefused(ActionError):
    """Route 53 has refused a request, and would do so again."""


class Route53Client:
    """The Route 53 API, with the credentials of one profile."""

    def __init__(self, options: Route53Options) -> None:
        self._options = options
        self._client: Any = None
        self._request_slots = asyncio.Semaphore(REQUESTS_PER_S)

    def _get_client(self) -> Any:
        """Return the client, and create it on first use. Call this in a worker thread: creation reads files and takes half a second."""
        if self._client is None:
            session = boto3.session.Session(profile_name=self._options.profile)
            self._client = session.client("route53", config=CLIENT_CONFIG, endpoint_url=self._options.endpoint_url)
        return self._client

    async def call(self, operation: Callable[[Any], Any]) -> Any:
        """Run `operation` on the boto3 client in a thread and return its result. Raises ActionError, RateLimited and ChangeRejected."""
        await self._request_slots.acquire()
        asyncio.get_running_loop().call_later(1.0, self._request_slots.release)
        try:
            return await in_thread(lambda: operation(self._get_client()))
        except ClientError as error:
            code = error.response.get("Error", {}).get("Code", "")
            if code == INVALID_BATCH_CODE:
                raise ChangeRejected(str(error.response["Error"].get("Message", ""))[:MAX_MESSAGE_LENGTH]) from None
            if code in THROTTLING_CODES:
                raise RateLimited("Route 53 is rate limiting requests", THROTTLE_DELAY_S) from None
            if code in OUTDATED_KEY_CODES:
                await self._forget_credentials()
            is_temporary = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0) >= 500
            raise (ActionError if is_temporary else RequestRefused)(f"Route 53 rejected the request: {code}") from None
        except BotoCoreError as error:
            if isinstance(error, NoCredentialsError):
                await self._forget_credentials()
            raise ActionError(f"the request to Route 53 failed ({type(error).__name__})") from None

    async def list_record_sets(self, names: Collection[str]) -> dict[str, list[dict[str, Any]]]:
        """Return all the record sets of each name.

        A listing starts at a name and continues through the zone, so the first one often has all names. The others are listed concurrently.
        """
        found: dict[str, list[dict[str, Any]]] = {}

        async def list_from(name: str) -> None:
            page = await self._list_page(name)
            by_name: dict[str, list[dict[str, Any]]] = {name: []}
            for record_set in page["ResourceRecordSets"]:
                by_name.setdefault(normalise_name(record_set["Name"]), []).append(record_set)
            incomplete = normalise_name(page.get("NextRecordName", ""))
            found.update({each: record_sets for each, record_sets in by_name.items() if each == name or each != incomplete})

        first, *others = sorted(names, key=lambda name: ".".join(reversed(name.split("."))) + ".")  # Route 53's order
        await list_from(first)
        await gather_or_cancel([list_from(name) for name in others if name not in found])
        return {name: found[name] for name in names}

    async def _list_page(self, name: str) -> Any:
        """A throttled request is repeated once, so that it does not waste those that have succeeded."""
        request = {"HostedZoneId": self._options.zone_id, "StartRecordName": f"{name}.", "MaxItems": str(PAGE_SIZE)}
        try:
            return await self.call(lambda client: client.list_resource_record_sets(**request))
        except RateLimited as error:
            await asyncio.sleep(error.wait_s)
            return await self.call(lambda client: client.list_resource_record_sets(**request))

    async def is_pending(self, change_id: str) -> bool:
        """Return whether some of Route 53's servers lack this change. Without the permission to ask, only the name servers can tell."""
        try:
            response = await self.call(lambda client: client.get_change(Id=change_id))
        except RequestRefused:
            return False
        return bool(response["ChangeInfo"]["Status"] == "PENDING")

    async def _forget_credentials(self) -> None:
        """Discard the client, because boto3 reads a credentials file only once."""
        await self.close()
        self._client = None

    async def close(self) -> None:
        """Close the client's connections."""
        if self._client is not None:
            await in_thread(self._client.close)
