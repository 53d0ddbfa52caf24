"""Reads the secret URL files of `notifications` at each use, and checks that Apprise is installed if it is needed.

Messages never include a URL, because the URL alone grants access to the channel.
"""

from __future__ import annotations

from collections.abc import Iterator
from importlib.util import find_spec
from pathlib import Path

from actions.base import ActionError
from actions.http_exchange import headers_of
from agent.configuration.model import Configuration
from agent.configuration.notification_references import is_address
from agent.configuration.notifications import Webhook
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.secrets import exposure, read_small_file

MOST_FILE_BYTES = 65536
MOST_ADDRESSES = 100


def missing_package(configuration: Configuration) -> tuple[str, ...]:
    """Return an error message if a channel has a urls_file but Apprise is not installed, or else an empty tuple."""
    wants = [name for name, channel in configuration.notifications.items() if channel.urls_file is not None]
    if not wants or find_spec("apprise") is not None:
        return ()
    return (f"notifications.{wants[0]}.urls_file requires the Python package apprise. Install it with pip install 'quorate[notify]'",)


def address_in(file: Path) -> str:
    """Return the webhook URL in the file. Raises ConfigurationError with a message that does not show the URL."""
    url = read_small_file(file, MOST_FILE_BYTES, "expected one URL").strip()
    if not is_address(url):
        raise ConfigurationError((f"{file}: expected one HTTP or HTTPS URL without credentials",))
    return url


def addresses_in(file: Path) -> list[tuple[int, str]]:
    """Return the line number and text of each URL in the file. Raises ConfigurationError with a message that shows no URL."""
    text = read_small_file(file, MOST_FILE_BYTES, "expected a list of URLs")
    lines = ((number, line.strip()) for number, line in enumerate(text.splitlines(), start=1))
    found = [(number, line) for number, line in lines if line and not line.startswith("#")]
    wrong = next((number for number, line in found if "://" not in line), None)
    if wrong is not None:
        raise ConfigurationError((f"{file}:{wrong}: expected an Apprise URL, such as json://HOST/PATH",))
    if not found or len(found) > MOST_ADDRESSES:
        raise ConfigurationError((f"{file}: expected between 1 and {MOST_ADDRESSES} URLs, one per line",))
    return found


def unreadable(configuration: Configuration) -> Iterator[str]:
    """Yield a message for each notification file that is unreadable, invalid or readable by other users on this host."""
    for name, channel in configuration.notifications.items():
        hook = channel.webhook or Webhook()
        for file, read in ((channel.urls_file, addresses_in), (hook.url_file, address_in), (hook.headers_file, headers_of)):
            try:
                found = None if file is None or read(file) is None else exposure(file)
            except (ConfigurationError, ActionError) as error:
                found = str(error)
            if found:
                yield f"notifications.{name}: {found}"
