import pytest

from agent.configuration.model import Configuration
from agent.configuration.parsing.error_messages import did_you_mean, error_message, known_keys, quote_value, unknown_key_message


def test_known_keys_are_found_through_mappings_lists_and_unions() -> None:
    sections = ("alerts", "api", "checks", "coordination", "defaults", "gates", "groups", "ha", "maintenance_windows", "nodes")
    assert known_keys(Configuration, ()) == (*sections, "notifications", "preconditions", "remediations", "state_dir", "traffic")
    assert known_keys(Configuration, ("nodes", "any")) == ("address", "api", "listen", "site", "watchdog", "web_url")
    assert known_keys(Configuration, ("groups", "any", "members", "any")) == ("nofailover", "noloadbalance", "nosync", "priority")
    assert known_keys(Configuration, ("coordination", "local")) == ("path",)
    assert known_keys(Configuration, ("groups", "any", "witnesses", 0)) == ()
    assert known_keys(Configuration, ("nowhere", "x")) == ()


def test_closest_name_ignores_case_and_dashes() -> None:
    assert did_you_mean("Data-Dir", ("data_dir", "port")) == " (did you mean data_dir?)"
    assert did_you_mean("xyz", ("data_dir", "port")) == ""


@pytest.mark.parametrize("path", [("password",), ("admin", "password"), ("token",), ("dsn",), ("headers", "X-Any"), ("api_key",)])
def test_possible_secrets_are_not_quoted_in_errors(path: tuple[str, ...]) -> None:
    assert quote_value(path, "hunter2") == ""


@pytest.mark.parametrize("value", [None, "", "x" * 41, "two\nlines", "https://user:hunter2@host", "password=hunter2", "ü"])
def test_only_short_plain_values_are_quoted_in_errors(value: str | None) -> None:
    assert quote_value(("ttl",), value) == ""
    assert quote_value(("ttl",), "5 s") == ", not '5 s'"
    assert quote_value(("password_file",), "relative") == ", not 'relative'"


def test_short_list_of_valid_keys_is_shown_when_none_is_close() -> None:
    assert "different type" in unknown_key_message(("a", "one"), ("one", "two"))
    assert unknown_key_message(("a", "zzz"), ("one", "two")) == "unknown key; valid keys are one, two"
    assert unknown_key_message(("a", "zzz"), [f"key{number}" for number in range(13)]) == "unknown key"


def test_common_synonym_of_a_key_suggests_its_name() -> None:
    assert unknown_key_message(("notify",), ("api", "notifications")) == "unknown key (did you mean notifications?)"


def test_message_containing_a_quotable_value_is_not_suppressed() -> None:
    """Regression: `api: 192.0.2.11` gave only "invalid value", because the example in the message contains that address."""
    error = {"type": "value_error", "loc": ("api",), "msg": "", "input": None, "ctx": {"error": ValueError("expected 192.0.2.11:8480")}}
    assert error_message(error, ("api",), "192.0.2.11", "192.0.2.11", ()) == "expected 192.0.2.11:8480, not '192.0.2.11'"  # type: ignore[arg-type]


def test_validator_message_is_shown_unless_it_repeats_the_value() -> None:
    loc = ("checks", "pg", "dsn")

    def error_text(message: str) -> str:
        error = {"type": "value_error", "loc": loc, "msg": "", "input": None, "ctx": {"error": ValueError(message)}}
        return error_message(error, loc, "host=db password=hunter2", "host=db password=hunter2", ())  # type: ignore[arg-type]

    assert error_text("expected one host,\n not  several") == "expected one host, not several"
    assert error_text("cannot read hunter2") == "invalid value"


def test_unexpected_error_type_still_gives_a_readable_message() -> None:
    error = {"type": "url_parsing", "loc": ("url",), "msg": "Input should be a valid URL, relative URL without a base", "input": None}
    assert error_message(error, ("url",), "x", "x", ()) == "expected a valid URL, relative URL without a base, not 'x'"  # type: ignore[arg-type]


def test_name_with_unusual_characters_is_never_suggested() -> None:
    assert did_you_mean("edge1", ["\ud7fcedge1"]) == ""
    assert did_you_mean("edge2", ["\ud7fcedge1", "edge1"]) == " (did you mean edge1?)"
