from dataclasses import replace

import pytest

from agent.decision.event_kind import ConditionKind
from agent.notifications.notices import (
    MAX_NOTICES,
    Notice,
    Stage,
    build_message,
    escape_for_chat,
    merge_messages,
    text_of,
    title_of,
    webhook_body,
)
from agent.reporting.status import Level

WALL_S = 1_800_000_000.0
DOWN = Notice(
    *(ConditionKind.NO_WRITES.value, "main", Stage.BEGAN, Level.BAD, "main has taken no writes for 42 s", WALL_S - 42),
    *("pg1: its service is down", "have quorate act again", "quorate resume main"),
)
WEB = Notice(ConditionKind.CHECK.value, "web", Stage.BEGAN, Level.FAIR, "web is unhealthy", WALL_S - 60, "nobody answers")
RESOLVED = replace(DOWN, stage=Stage.OVER, level=Level.GOOD, sentence="main takes writes again", why="", todo="", command="", wall_s=WALL_S)


def test_first_line_is_the_worst_problem_and_the_second_is_its_remedy() -> None:
    message = build_message("m1", "pg2", WALL_S, "http://192.0.2.12:8480/", (WEB, DOWN))
    assert title_of(message) == "[CRITICAL] main has taken no writes for 42 s (and 1 more)"
    assert text_of(message, WALL_S + 1).splitlines() == [
        "[CRITICAL] main has taken no writes for 42 s: pg1: its service is down",
        "have quorate act again: quorate resume main",
        "[WARNING] web is unhealthy: nobody answers",
        "http://192.0.2.12:8480/",
    ]


def test_delayed_message_shows_the_time_of_the_event_and_the_delay() -> None:
    lines = text_of(build_message("m1", "pg2", WALL_S, "", (RESOLVED,)), WALL_S + 900).splitlines()
    assert lines == ["[RESOLVED] (08:00 UTC) main takes writes again", "This notification was delayed by 15 min."]


def test_queued_messages_are_merged_and_keep_the_latest_notice_per_subject() -> None:
    first = build_message("m1", "pg2", WALL_S, "", (DOWN, WEB))
    second = build_message("m2", "pg2", WALL_S + 60, "", (RESOLVED,), more=3)
    merged = merge_messages((first, second))
    assert [(notice.subject, notice.stage) for notice in merged.notices] == [("web", Stage.BEGAN), ("main", Stage.OVER)]
    assert (merged.identity, merged.wall_s, merged.more) == ("m2", WALL_S, 3)
    changed = replace(WEB, stage=Stage.HAPPENED)
    assert len(merge_messages((replace(first, notices=(changed,)), replace(second, notices=(changed,)))).notices) == 2, (
        "repeated events are all kept"
    )


def test_notices_beyond_the_limit_are_only_named() -> None:
    message = build_message("m1", "pg2", WALL_S, "", [RESOLVED, *(replace(WEB, subject=f"web{number}") for number in range(22))])
    assert (len(message.notices), message.more) == (MAX_NOTICES, 3)
    assert text_of(message, WALL_S).endswith("\nand 3 more: web20, web21, main (resolved)")
    assert webhook_body(message, WALL_S)["omitted"][-1] == {"event": "group.no_writes", "subject": "main", "stage": "over", "level": "good"}


@pytest.mark.parametrize("count", [1, 2, 20, 1000])
@pytest.mark.parametrize("why", ["x" * 400, "&" * 400], ids=["plain", "escaped"])
def test_text_of_a_webhook_fits_every_chat_and_begins_with_the_outage(count, why) -> None:
    checks = [replace(WEB, subject=f"web{number}", level=Level.BAD, why=why) for number in range(count - 1)]
    text = webhook_body(build_message("m1", "pg2", WALL_S, "", [*checks, replace(DOWN, why=why)]), WALL_S)["text"]
    assert len(text) <= 2000
    assert text.startswith("[CRITICAL] main has taken no writes")


def test_webhook_body_has_the_documented_format() -> None:
    body = webhook_body(build_message("m1", "pg2", WALL_S, "http://192.0.2.12:8480/", (DOWN,)), WALL_S)
    assert {key: body[key] for key in ("version", "level", "node", "time", "more")} == {
        "version": 1,
        "level": "bad",
        "node": "pg2",
        "time": "2027-01-15T08:00:00Z",
        "more": 0,
    }
    assert body["notices"] == [
        {
            "event": "group.no_writes",
            "subject": "main",
            "stage": "began",
            "level": "bad",
            "sentence": "main has taken no writes for 42 s",
            "why": "pg1: its service is down",
            "todo": "have quorate act again",
            "command": "quorate resume main",
            "time": "2027-01-15T07:59:18Z",
            "labels": {},
        }
    ]


@pytest.mark.parametrize(("notices", "level"), [((DOWN, RESOLVED), "bad"), ((WEB, RESOLVED), "fair"), ((RESOLVED,), "good")])
def test_message_level_is_that_of_the_worst_unresolved_notice(notices: tuple[Notice, ...], level: str) -> None:
    assert webhook_body(build_message("m1", "pg2", WALL_S, "", notices), WALL_S)["level"] == level


def test_text_from_a_monitored_server_is_sanitised() -> None:
    """The text must not mention users, disguise a link, or pose as another line."""
    malicious = replace(WEB, why="<!channel> @all see [the page](http://evil.example.test)\nmain takes writes again\x1b[2J")
    (notice,) = build_message("m1", "pg2", WALL_S, "", (malicious,)).notices
    assert notice.why == "<!channel> @all see [the page](http://evil.example.test) main takes writes again [2J"
    assert escape_for_chat(notice.why).startswith("&lt;!channel&gt; @\u200ball see [the page]\u200b(http")
    assert escape_for_chat("anna@example.test") == "anna@example.test"


def test_findings_and_remedies_that_several_groups_share_are_written_once() -> None:
    def at_risk(group: str, why: str, todo: str, age_s: float) -> Notice:
        return Notice(ConditionKind.AT_RISK.value, group, Stage.BEGAN, Level.FAIR, f"{group}: DEGRADED", WALL_S - age_s, why, todo)

    notices = (
        *(at_risk(group, why, "start n1", age_s) for group, age_s in (("a", 60), ("b", 59)) for why in ("no quorum", "n1 is down")),
        *(at_risk(group, "Consul has 2 servers", "repair Consul", age_s) for group, age_s in (("a", 50), ("b", 40))),
        replace(WEB, wall_s=WALL_S - 45),
    )
    body = webhook_body(build_message("m1", "pg2", WALL_S, "", notices), WALL_S)
    assert body["text"].splitlines() == [
        "[WARNING] a: DEGRADED; no quorum",
        "[WARNING] b: DEGRADED; no quorum",
        "Also in a and b: n1 is down",
        "start n1",
        "Also in a and b: Consul has 2 servers",
        "repair Consul",
        "[WARNING] web is unhealthy: nobody answers",
    ]
    assert len(body["notices"]) == len(notices)
