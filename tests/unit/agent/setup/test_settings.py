"""Tests Settings, which tracks which settings of another tool's file were read and which are left over."""

from agent.setup.settings import Settings

FILE = {"name": " pg1 ", "tags": {"nosync": "false", "clonefrom": "yes"}, "log": {"level": "INFO", "dir": "/x"}, "hosts": ["a", "b "]}


def test_unread_section_is_listed_as_a_whole_if_none_of_its_keys_was_read() -> None:
    settings = Settings(FILE)
    assert settings.text("name") == "pg1"
    assert settings.flag("tags.clonefrom") is True
    assert [*settings.unread()] == ["tags.nosync", "log", "hosts"]


def test_checking_for_a_setting_does_not_mark_it_as_read() -> None:
    settings = Settings(FILE)
    assert settings.has("log")
    assert not settings.has("name.below")
    assert "log" in settings.unread()


def test_disabled_flags_can_be_skipped() -> None:
    settings = Settings(FILE)
    settings.skip_if_off("tags.nosync", "tags.clonefrom")
    assert "tags.clonefrom" in settings.unread()
    assert "tags.nosync" not in settings.unread()


def test_comma_separated_text_is_read_as_a_list() -> None:
    assert Settings({"listen": "127.0.0.1, 192.0.2.1"}).texts("listen") == ("127.0.0.1", "192.0.2.1")
    assert Settings(FILE).texts("nothing") == ()
