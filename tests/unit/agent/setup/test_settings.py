"""Tests Settings, which tracks which settings of another tool's file were read and which are left over."""

from __future__ import annotations

from agent.setup.settings import Settings

FILE = {"name": " pg1 ", "tags": {"nosync": "false", "clonefrom": "yes"}, "log": {"level": "INFO", "dir": "/x"}, "hosts": ["a", "b "]}


def test_what_nobody_asked_for_is_left_over_as_a_whole_where_nothing_of_it_was() -> None:
    settings = Settings(FILE)
    assert settings.text("name") == "pg1"
    assert settings.flag("tags.clonefrom") is True
    assert [*settings.unread()] == ["tags.nosync", "log", "hosts"]


def test_to_look_whether_it_is_there_is_no_use() -> None:
    settings = Settings(FILE)
    assert settings.has("log")
    assert not settings.has("name.below")
    assert "log" in settings.unread()


def test_what_says_no_asks_for_nothing() -> None:
    settings = Settings(FILE)
    settings.skip_if_off("tags.nosync", "tags.clonefrom")
    assert "tags.clonefrom" in settings.unread()
    assert "tags.nosync" not in settings.unread()


def test_a_list_may_be_one_text() -> None:
    assert Settings({"listen": "127.0.0.1, 192.0.2.1"}).texts("listen") == ("127.0.0.1", "192.0.2.1")
    assert Settings(FILE).texts("nothing") == ()
