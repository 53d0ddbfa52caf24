"""Requests to the API of Hetzner Cloud, through hcloud. It blocks, so each request has a thread. Only this module needs hcloud.

hcloud repeats a request for up to a minute after a conflict, a rate limit or a timeout, by which time another node may be the leader. It
has no setting for that, but `Client.request` passes its arguments on to requests, whose callbacks end the request after one attempt.
"""

from __future__ import annotations

from typing import Any

from hcloud import Client, HCloudException
from pydantic import TypeAdapter

from actions.base import ActionError
from actions.endpoint import RateLimited
from actions.secret_file import read_credential
from actions.vip.options import HetznerOptions
from agent.toolkit.clients.http_response import SUCCESS_STATUSES
from agent.toolkit.text import as_suffix
from agent.toolkit.threads import in_thread

TIMEOUTS_S = (2.0, 3.0)
"""For connecting, and for each read."""
RATE_LIMIT_DELAY_S = 5.0
"""A project regains one request each second. The response says only when it will have regained all 3,600."""
TOKEN_VARIABLE = "HCLOUD_TOKEN"  # noqa: S105 - its name


class NotFound(ActionError):
    """The token's project has no such resource."""


class HetznerClient:
    """The API, with the token of one project. The token is read for each request, and no connection is kept."""

    def __init__(self, options: HetznerOptions) -> None:
        self._options = options

    async def request[T](self, method: str, path: str, key: str, model: type[T], body: object = None) -> T:
        """Send one request, and return the value of `key` in the response. Raises ActionError, NotFound and RateLimited."""
        return await in_thread(self._request, method, path, key, model, body)

    def _request[T](self, method: str, path: str, key: str, model: type[T], body: object) -> T:
        token = read_credential("token_file", self._options.token_file, TOKEN_VARIABLE)
        if not token:
            raise ActionError(f"there is no token for Hetzner; set token_file or {TOKEN_VARIABLE}")
        client = Client(token, api_endpoint=self._options.url, application_name="quorate", timeout=TIMEOUTS_S)
        try:
            response = client.request(
                method, path, json=body, auth=_OneAttempt(), hooks={"response": _raise_for_error}, allow_redirects=False
            )
            return TypeAdapter(model).validate_python(response[key])
        except OSError as error:  # the base of the errors of requests, whose text may contain the token
            raise ActionError(f"the request to Hetzner failed ({type(error).__name__})") from None
        except HCloudException, KeyError, TypeError, ValueError:
            raise ActionError(f"{self._options.url} did not respond like the API of Hetzner Cloud") from None


class _OneAttempt:
    """Called by requests before each attempt. Only a timeout leads to a second one, because all errors are raised from the response."""

    def __init__(self) -> None:
        self._is_sent = False

    def __call__(self, request: Any) -> Any:
        if self._is_sent:
            raise ActionError("the request to Hetzner timed out")
        self._is_sent = True
        request.headers["Connection"] = "close"
        return request


def _raise_for_error(response: Any, **_: object) -> None:
    if response.status_code in SUCCESS_STATUSES:
        return
    if response.status_code == 429:
        response.close()
        raise RateLimited("Hetzner is rate limiting the project's requests", RATE_LIMIT_DELAY_S)
    sentence = f"Hetzner returned HTTP {response.status_code}"
    try:
        error = response.json()["error"]
        reason = as_suffix(f"{error['message']} ({error['code']})")
    except KeyError, TypeError, ValueError:
        raise ActionError(sentence) from None
    raise (NotFound if error["code"] == "not_found" else ActionError)(f"{sentence}{reason}")
