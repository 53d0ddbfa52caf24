from pathlib import Path

import pytest

from agent.configuration import notification_files
from agent.configuration.loader import parse
from agent.configuration.notification_files import missing_apprise_errors
from agent.toolkit.extras import install_command
from tests.unit.agent.preconditions.running import failures

FILE = """\
coordination: {{local: {{path: /c}}}}
nodes: {{n1: {{}}}}
notifications:
  ops: {{urls_file: {folder}/urls}}
  chat: {{webhook: {{url_file: {folder}/url, headers_file: {folder}/headers}}}}
  pulse: {{webhook: {{url: "https://watch.example.test/"}}, every: 1m}}
"""


async def test_each_unusable_notification_file_is_reported(tmp_path: Path) -> None:
    configuration = parse(FILE.format(folder=tmp_path), "f", {})

    async def problems() -> list[str]:
        return [result.sentence for result in await failures(configuration, "n1", "host_setup") if result.name == "notification_files"]

    (tmp_path / "urls").write_text("hunter2\n")
    (tmp_path / "url").write_text("https://chat.example.test/hunter2\n")
    (tmp_path / "url").chmod(0o644)
    assert await problems() == [
        f"notifications.ops: {tmp_path}/urls:1: expected an Apprise URL, such as json://HOST/PATH",
        f"notifications.chat: {tmp_path}/url is accessible to all users (mode 0644); change its mode to 0600 or 0640",
        f"notifications.chat: cannot read {tmp_path}/headers: No such file or directory",
    ]
    (tmp_path / "urls").write_text("json://chat.example.test/\n")
    (tmp_path / "headers").write_text("Authorization: Bearer hunter2\n")
    for name in ("urls", "url", "headers"):
        (tmp_path / name).chmod(0o600)
    assert await problems() == []


def test_missing_apprise_package_is_reported_with_the_install_command(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    configuration = parse(FILE.format(folder=tmp_path), "f", {})
    assert missing_apprise_errors(configuration) == ()
    monkeypatch.setattr(notification_files, "find_spec", lambda _: None)
    assert missing_apprise_errors(configuration) == (
        f"notifications.ops.urls_file requires the Python package apprise. Install it with {install_command('notify')}",
    )
