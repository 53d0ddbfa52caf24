import pytest

from agent.toolkit.hosts import with_port
from checks.sentinel.facts import SentinelFacts, parse_facts, parse_pairs

COMMON = {"ip": "192.0.2.1", "port": "6379", "flags": "master", "last-ok-ping-reply": "250"}
MASTER = {**COMMON, "config-epoch": "3", "num-other-sentinels": "2", "quorum": "2", "down-after-milliseconds": "500"}
REPLICA = {**COMMON, "ip": "2001:db8::2", "flags": "slave", "master-link-status": "ok", "slave-priority": "100", "slave-repl-offset": "77"}


def flat(fields: dict[str, str]) -> list[str]:
    return [item for pair in fields.items() for item in pair]


def facts(
    master: dict[str, str] = MASTER, replica: dict[str, str] = REPLICA, info: str = "# Sentinel\r\nsentinel_tilt:0\r\n"
) -> SentinelFacts:
    return parse_facts(["192.0.2.9", "6379"], flat(master), [flat(replica)], info, "")


def test_reported_master_may_differ_from_the_monitored_one() -> None:
    """At the end of a failover, a Sentinel sends clients to the new master before it starts to monitor it."""
    parsed = facts()
    assert (parsed.master, parsed.epoch, parsed.sentinels, parsed.quorum) == ("192.0.2.9:6379", 3, 3, 2)
    assert (parsed.is_down, parsed.is_failing_over, parsed.is_tilted) == (False, False, False)
    assert parsed.instances[0].address == "192.0.2.1:6379"


def test_replica_fields_are_parsed() -> None:
    replica = facts().instances[1]
    assert (replica.address, replica.is_down, replica.is_linked) == ("[2001:db8::2]:6379", False, True)
    assert (replica.priority, replica.offset_bytes, replica.heard_s) == (100, 77, 0.25)
    assert facts(replica={**REPLICA, "flags": "s_down,slave,disconnected"}).instances[1].is_down
    assert not facts(replica={**REPLICA, "master-link-status": "err"}).instances[1].is_linked


def test_replica_that_lost_its_master_only_recently_is_not_stale() -> None:
    def is_stale(down_ms: int, **master: str) -> bool:
        lost = {**REPLICA, "master-link-status": "err", "master-link-down-time": str(down_ms)}
        return facts({**MASTER, **master}, lost).instances[1].is_stale

    assert [is_stale(0), is_stale(5000), is_stale(5001)] == [False, False, True]
    assert not is_stale(65_000, **{"s-down-time": "60000"}), "time for which the master itself was down does not count"


def test_down_failover_and_tilt_flags_are_parsed() -> None:
    parsed = facts({**MASTER, "flags": "master,s_down,o_down,failover_in_progress"}, info="sentinel_tilt:1\r\n")
    assert (parsed.is_down, parsed.is_failing_over, parsed.is_tilted) == (True, True, True)
    assert not facts({**MASTER, "flags": "master,s_down"}).is_down  # s_down is only this Sentinel's opinion


@pytest.mark.parametrize("reply", [None, "text", ["odd"], [1, 2], [["a", "b"]]])
def test_reply_that_is_not_a_list_of_pairs_is_rejected(reply: object) -> None:
    with pytest.raises(ValueError, match="no list"):
        parse_pairs(reply)


def test_replies_that_are_not_a_sentinels_are_rejected() -> None:
    with pytest.raises(ValueError, match="no answers of a Sentinel"):
        parse_facts(None, flat(MASTER), [], "", "")
    with pytest.raises(KeyError):
        parse_facts(["a", "1"], flat(COMMON), [], "", "")


def test_ipv6_host_is_bracketed_in_an_address() -> None:
    assert (with_port("h", 1), with_port("::1", "1")) == ("h:1", "[::1]:1")
