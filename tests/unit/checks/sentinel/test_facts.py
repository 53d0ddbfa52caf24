from __future__ import annotations

import pytest

from checks.sentinel.facts import SentinelFacts, address_of, parse_facts, parse_pairs

COMMON = {"ip": "192.0.2.1", "port": "6379", "flags": "master", "last-ok-ping-reply": "250"}
MASTER = {**COMMON, "config-epoch": "3", "num-other-sentinels": "2", "quorum": "2", "down-after-milliseconds": "500"}
REPLICA = {**COMMON, "ip": "2001:db8::2", "flags": "slave", "master-link-status": "ok", "slave-priority": "100", "slave-repl-offset": "77"}


def flat(said: dict[str, str]) -> list[str]:
    return [word for pair in said.items() for word in pair]


def facts(
    master: dict[str, str] = MASTER, replica: dict[str, str] = REPLICA, info: str = "# Sentinel\r\nsentinel_tilt:0\r\n"
) -> SentinelFacts:
    return parse_facts(["192.0.2.9", "6379"], flat(master), [flat(replica)], info, "")


def test_who_is_master_is_not_what_is_monitored() -> None:
    """At the end of a failover, a Sentinel sends clients to the new master before it starts to monitor it."""
    found = facts()
    assert (found.master, found.epoch, found.sentinels, found.quorum) == ("192.0.2.9:6379", 3, 3, 2)
    assert (found.is_down, found.is_failing_over, found.is_tilted) == (False, False, False)
    assert found.instances[0].address == "192.0.2.1:6379"


def test_a_replica() -> None:
    replica = facts().instances[1]
    assert (replica.address, replica.is_down, replica.is_linked) == ("[2001:db8::2]:6379", False, True)
    assert (replica.priority, replica.offset_bytes, replica.heard_s) == (100, 77, 0.25)
    assert facts(replica={**REPLICA, "flags": "s_down,slave,disconnected"}).instances[1].is_down
    assert not facts(replica={**REPLICA, "master-link-status": "err"}).instances[1].is_linked


def test_a_replica_that_lost_its_master_lately_would_still_be_chosen() -> None:
    def is_stale(down_ms: int, **master: str) -> bool:
        lost = {**REPLICA, "master-link-status": "err", "master-link-down-time": str(down_ms)}
        return facts({**MASTER, **master}, lost).instances[1].is_stale

    assert [is_stale(0), is_stale(5000), is_stale(5001)] == [False, False, True]
    assert not is_stale(65_000, **{"s-down-time": "60000"}), "time for which the master itself was down does not count"


def test_flags_and_tilt() -> None:
    found = facts({**MASTER, "flags": "master,s_down,o_down,failover_in_progress"}, info="sentinel_tilt:1\r\n")
    assert (found.is_down, found.is_failing_over, found.is_tilted) == (True, True, True)
    assert not facts({**MASTER, "flags": "master,s_down"}).is_down  # s_down is only this Sentinel's opinion


@pytest.mark.parametrize("answer", [None, "text", ["odd"], [1, 2], [["a", "b"]]])
def test_what_is_no_list_of_names_and_values(answer: object) -> None:
    with pytest.raises(ValueError, match="no list"):
        parse_pairs(answer)


def test_answers_of_something_else() -> None:
    with pytest.raises(ValueError, match="no answers of a Sentinel"):
        parse_facts(None, flat(MASTER), [], "", "")
    with pytest.raises(KeyError):
        parse_facts(["a", "1"], flat(COMMON), [], "", "")


def test_addresses() -> None:
    assert (address_of("h", 1), address_of("::1", "1")) == ("h:1", "[::1]:1")
