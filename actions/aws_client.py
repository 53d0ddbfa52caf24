"""A boto3 client for one AWS service. It blocks, so each request has a thread and its own timeouts. Only this module needs boto3."""

from __future__ import annotations

from collections.abc import Callable
from typing import Any, ClassVar

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError, NoCredentialsError

from actions.base import ActionError
from actions.endpoint import RateLimited
from agent.toolkit.threads import in_thread

CLIENT_CONFIG = Config(connect_timeout=2, read_timeout=4, retries={"total_max_attempts": 1})
"""The agent does its own retries, and only while it is the leader."""
THROTTLING_CODES = frozenset({"Throttling", "ThrottlingException", "PriorRequestNotComplete", "RequestLimitExceeded"})
THROTTLE_DELAY_S = 1.0
"""The least delay. The agent's backoff lengthens it if the throttling continues."""
OUTDATED_KEY_CODES = frozenset({"InvalidClientTokenId", "SignatureDoesNotMatch", "ExpiredToken", "AuthFailure", "RequestExpired"})


class AwsClient:
    """The API of a service, with the credentials of one profile."""

    service: ClassVar[str]
    title: ClassVar[str]
    """The service's name in messages."""

    def __init__(self, region: str, profile: str | None, endpoint_url: str | None) -> None:
        self._region = region
        self._profile = profile
        self._endpoint_url = endpoint_url
        self._client: Any = None

    def _get_client(self) -> Any:
        """Return the client, and create it on first use. Call this in a worker thread: creation reads files and takes half a second."""
        if self._client is None:
            session = boto3.session.Session(profile_name=self._profile, region_name=self._region)
            self._client = session.client(self.service, config=CLIENT_CONFIG, endpoint_url=self._endpoint_url)
        return self._client

    async def call(self, operation: Callable[[Any], Any]) -> Any:
        """Run `operation` on the boto3 client and return its result. Raises ActionError, RateLimited, and what `rejection` returns."""
        try:
            return await in_thread(lambda: operation(self._get_client()))
        except ClientError as error:
            code = error.response.get("Error", {}).get("Code", "")
            if code in THROTTLING_CODES:
                raise RateLimited(f"{self.title} is rate limiting requests", THROTTLE_DELAY_S) from None
            if code in OUTDATED_KEY_CODES:
                await self._forget_credentials()
            raise self.rejection(code, error) from None
        except BotoCoreError as error:
            if isinstance(error, NoCredentialsError):
                await self._forget_credentials()
            raise ActionError(f"the request to {self.title} failed ({type(error).__name__})") from None

    def rejection(self, code: str, error: ClientError) -> Exception:
        """Return the exception for an error response. The response's own message is left out, because it differs each time."""
        return ActionError(f"{self.title} rejected {error.operation_name}: {code}")

    async def _forget_credentials(self) -> None:
        """Discard the client, because boto3 reads a credentials file only once."""
        await self.close()
        self._client = None

    async def close(self) -> None:
        """Close the client's connections."""
        if self._client is not None:
            await in_thread(self._client.close)
