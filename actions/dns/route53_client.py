"""The requests to Route 53, within its rate limit. Importing this module needs boto3."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection
from typing import Any, ClassVar

from actions.aws_client import AwsClient
from actions.base import ActionError
from actions.dns.records import normalise_name
from actions.dns.route53_options import Route53Options
from actions.dns.zone import ChangeRejected
from actions.endpoint import RateLimited
from agent.toolkit.waiting import gather_or_cancel

REGION = "us-east-1"
"""The Route 53 API exists in only one region."""
REQUESTS_PER_S = 5
"""The lowest limit that Amazon has documented for an account."""
PAGE_SIZE = 100
MAX_MESSAGE_LENGTH = 200
INVALID_BATCH_CODE = "InvalidChangeBatch"


class RequestRefused(ActionError):
    """Route 53 has refused a request, and would do so again."""


class Route53Client(AwsClient):
    """The Route 53 API, with the credentials of one profile."""

    service: ClassVar[str] = "route53"
    title: ClassVar[str] = "Route 53"

    def __init__(self, options: Route53Options) -> None:
        super().__init__(REGION, options.profile, options.endpoint_url)
        self._options = options
        self._request_slots = asyncio.Semaphore(REQUESTS_PER_S)

    async def call(self, operation: Callable[[Any], Any]) -> Any:
        """Run `operation` on the boto3 client in a thread and return its result. Raises ActionError, RateLimited and ChangeRejected."""
        await self._request_slots.acquire()
        asyncio.get_running_loop().call_later(1.0, self._request_slots.release)
        return await super().call(operation)

    def rejection(self, code: str, error: Any) -> Exception:
        if code == INVALID_BATCH_CODE:
            return ChangeRejected(str(error.response["Error"].get("Message", ""))[:MAX_MESSAGE_LENGTH])
        is_temporary = error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 0) >= 500
        return (ActionError if is_temporary else RequestRefused)(f"Route 53 rejected the request: {code}")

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
