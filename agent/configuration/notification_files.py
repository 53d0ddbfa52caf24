"""Reads the secret URL files of `notifications` at each use, and checks that Apprise is installed if it is needed.

Messages never include a URL, because the URL alone grants access to the channel.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator
from importlib.util import find_spec
from pathlib import Path

from actions.base import ActionError
from actions.http_exchange import load_headers
from agent.configuration.model import Configuration
from agent.configuration.references.notification_references import is_webhook_url
from agent.configuration.sections.notifications import Channel, Webhook
from agent.toolkit.errors import ConfigurationError
from agent.toolkit.extras import install_command
from agent.toolkit.security.masking import remember, secrets_in_url
from agent.toolkit.security.secrets import permission_warning, read_small_file

MAX_FILE_BYTES = 65536
MAX_URLS = 100


def missing_apprise_errors(configuration: Configuration) -> tuple[str, ...]:
    """Return an error message if a channel has a urls_file but Apprise is not installed, or else an empty tuple."""
    apprise_channels = [name for name, channel in configuration.notifications.items() if channel.urls_file is not None]
    if not apprise_channels or find_spec("apprise") is not None:
        return ()
    return (
        f"notifications.{apprise_channels[0]}.urls_file requires the Python package apprise. Install it with {install_command('notify')}",
    )


def read_webhook_url(file: Path) -> str:
    """Return the webhook URL in the file. Raises ConfigurationError with a message that does not show the URL."""
    url = read_small_file(file, MAX_FILE_BYTES, "expected one URL").strip()
    if not is_webhook_url(url):
        raise ConfigurationError((f"{file}: expected one HTTP or HTTPS URL without credentials",))
    remember(file, secrets_in_url(url))
    return url


def read_apprise_urls(file: Path) -> list[tuple[int, str]]:
    """Return the line number and text of each URL in the file. Raises ConfigurationError with a message that shows no URL."""
    text = read_small_file(file, MAX_FILE_BYTES, "expected a list of URLs")
    lines = ((number, line.strip()) for number, line in enumerate(text.splitlines(), start=1))
    urls = [(number, line) for number, line in lines if line and not line.startswith("#")]
    invalid_line = next((number for number, line in urls if "://" not in line), None)
    if invalid_line is not None:
        raise ConfigurationError((f"{file}:{invalid_line}: expected an Apprise URL, such as json://HOST/PATH",))
    if not urls or len(urls) > MAX_URLS:
        raise ConfigurationError((f"{file}: expected between 1 and {MAX_URLS} URLs, one per line",))
    remember(file, (secret for _, url in urls for secret in secrets_in_url(url)))
    return urls


def _files(channel: Channel) -> Iterator[tuple[Path, Callable[[Path], object]]]:
    """Yield each file of the channel with the function that reads it."""
    webhook = channel.webhook or Webhook()
    readers = ((channel.urls_file, read_apprise_urls), (webhook.url_file, read_webhook_url), (webhook.headers_file, load_headers))
    return ((file, read) for file, read in readers if file is not None)


def _read_error(file: Path, read: Callable[[Path], object]) -> str:
    try:
        read(file)
    except (ConfigurationError, ActionError) as error:
        return str(error)
    return ""


def unusable_reason(channel: Channel) -> str:
    """Return why this host cannot even try to deliver to the channel, or an empty string."""
    if channel.urls_file is not None and find_spec("apprise") is None:
        return f"the Python package apprise is not installed. Run: {install_command('notify')}"
    return next(filter(None, (_read_error(file, read) for file, read in _files(channel))), "")


def notification_file_problems(configuration: Configuration) -> Iterator[str]:
    """Yield a message for each notification file that is unreadable, invalid or readable by other users on this host."""
    for name, channel in configuration.notifications.items():
        for file, read in _files(channel):
            if problem := _read_error(file, read) or permission_warning(file):
                yield f"notifications.{name}: {problem}"
