"""The boto3 client for Route 53. It blocks, so it runs in dedicated threads with its own timeouts. Only this module needs boto3."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, NoCredentialsError

from actions.base import ActionError
from actions.dns.route53_options import Route53Options
from actions.dns.zone import ConcurrentUpdate
from actions.endpoint import RateLimited
from agent.toolkit.threads import in_thread

CLIENT_CONFIG = Config(connect_timeout=2, read_timeout=4, retries={"total_max_attempts": 1}, region_name="us-east-1")
"""The agent does its own retries. The Route 53 API exists in only one region."""
THROTTLING_CODES = frozenset({"Throttling", "ThrottlingException", "PriorRequestNotComplete"})
THROTTLE_DELAY_S = 5.0
MAX_MESSAGE_LENGTH = 200
CONFLICT_CODE = "InvalidChangeBatch"
OUTDATED_KEY_CODES = frozenset({"InvalidClientTokenId", "SignatureDoesNotMatch", "ExpiredToken"})


class Route53Client:
    """The Route 53 API, with the credentials of one profile."""

    def __init__(self, options: Route53Options) -> None:
        self._options = options
        self._client: Any = None

    def _get_client(self) -> Any:
        """Return the client, and create it on first use. Call this in a worker thread: creation reads files and takes half a second."""
        if self._client is None:
            session = boto3.session.Session(profile_name=self._options.profile)
            self._client = session.client("route53", config=CLIENT_CONFIG, endpoint_url=self._options.endpoint_url)
        return self._client

    async def call(self, operation: Callable[[Any], Any]) -> Any:
        """Run `operation` on the boto3 client in a thread and return its result. Raises ActionError, RateLimited and ConcurrentUpdate."""
        try:
            return await in_thread(lambda: operation(self._get_client()))
        except ClientError as error:
            code = error.response.get("Error", {}).get("Code", "")
            if code == CONFLICT_CODE:
                raise ConcurrentUpdate(str(error.response["Error"].get("Message", ""))[:MAX_MESSAGE_LENGTH]) from None
            if code in THROTTLING_CODES:
                raise RateLimited("Route 53 is rate limiting requests", THROTTLE_DELAY_S) from None
            if code in OUTDATED_KEY_CODES:
                await self._forget_credentials()
            raise ActionError(f"Route 53 rejected the request: {code}") from None
        except BotoCoreError as error:
            if isinstance(error, NoCredentialsError):
                await self._forget_credentials()
            raise ActionError(f"the request to Route 53 failed ({type(error).__name__})") from None

    async def _forget_credentials(self) -> None:
        """Discard the client, because boto3 reads a credentials file only once."""
        await self.close()
        self._client = None

    async def close(self) -> None:
        """Close the client's connections."""
        if self._client is not None:
            await in_thread(self._client.close)
