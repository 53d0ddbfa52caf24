"""Builders for the small parts of a scenario's view, such as times, modified lease records, replicas, VIPs and orders."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from agent.decision.command import RejoinMode
from agent.decision.group import Sites, SyncStandby
from agent.decision.lease import Debt, LeaseRecord, LeaseState, Override, Position, Receipt
from agent.decision.order import DataLoss, OpenOrder, Order, OrderKind, OrderRequest
from agent.decision.view import BootstrapConfirmation, Branch, EndpointView, MemberView, ReceiptView, Replica, ServiceView, VipView
from agent.toolkit.instant import Instant
from tests.scenarios.words import Words

START = Instant(1_000_000 * 10**9, 900_000 * 10**9)
"""Second 0 of every scenario. The two clocks differ, as they do on a machine that has been suspended."""


def instant(value: float) -> Instant:
    """Return the instant `value` seconds after the start."""
    return START.after(value)


def changed(record: LeaseRecord, words: Words) -> LeaseRecord:
    """Return the record with the fields that `section` sets."""
    if words.has("sync_set"):
        set_ = words.take("sync_set")
        record = replace(record, sync_set=None if set_ is None else tuple(set_))
    if words.has("ttl"):
        record = replace(record, terms=replace(record.terms, ttl_s=words.take("ttl")))
    if words.has("state"):
        record = replace(record, state=LeaseState(words.take("state")))
    if words.has("debts"):
        record = replace(record, debts=tuple(Debt(*debt) for debt in words.take("debts")))
    for word in ("forced_epochs", "shared"):
        if words.has(word):
            said = words.take(word)
            record = replace(record, **{word: tuple(said) if isinstance(said, list) else said})
    for word in ("paused", "epoch", "holder", "sequence", "nonce"):
        if words.has(word):
            record = replace(record, **{word: words.take(word)})
    words.close()
    return record


def replica(said: Mapping[str, Any], seen: Instant | None) -> Replica:
    """Return a standby as the primary sees it.

    The key `heard` is the time of its last reply, or `never`. It defaults to the time of the last poll, `polled_at`.
    """
    words = Words("replica", said)
    heard = words.take("heard")
    if heard is None:
        last_alive_at = seen
    elif heard == "never":
        last_alive_at = None
    else:
        last_alive_at = instant(heard)
    replica = Replica(
        words.take("name"),
        words.take("streaming", default=True),
        words.take("flushed", 5000),
        words.take("sync", default=False),
        words.take("sender", 100),
        words.take("reply", ""),
        heard not in (None, "never"),
        last_alive_at,
    )
    words.close()
    return replica


def sites(said: Mapping[str, Any] | None) -> Sites | None:
    """Return the group's sites, or None if it has none. By default pg1 and pg2 are in east, and pg3 is in west."""
    if said is None:
        return None
    words = Words("sites", said)
    of = {"pg1": "east", "pg2": "east", "pg3": "west", **words.take("of", {})}
    made = Sites(of, SyncStandby(words.take("sync_standby", "same_site")), words.take("failover_delay", 60.0), words.take("active"))
    words.close()
    return made


def receipts(raw: Mapping[str, Any]) -> dict[str, ReceiptView]:
    """Return the stored fencing confirmations, by node."""
    found = {}
    for node, said in raw.items():
        words = Words(f"receipts.{node}", said)
        receipt = Receipt(words.take("epoch", 6), words.take("incarnation", f"boot-{node}"), tuple(words.take("nonces", [])))
        found[node] = ReceiptView(words.take("index", 650), receipt)
        words.close()
    return found


def forced(record: LeaseRecord, raw: Mapping[int, float], at_s: float) -> tuple[tuple[int, Instant], ...]:
    """Return when each forced takeover in the record was first seen. The default is two hours ago."""
    return tuple((epoch, instant(raw.get(epoch, at_s - 7200))) for epoch in record.forced_epochs)


def word_views(raw: Mapping[str, Any], here: list[int], system: str, history: list[list[int]]) -> dict[str, BootstrapConfirmation]:
    """Return the bootstrap confirmations, by node."""
    words = {}
    for number, (node, said) in enumerate(raw.items()):
        position = said.get("position", here)
        place = None if position == "none" else Position(*position)
        cluster = said.get("system_identifier", None if place is None else system)
        life = said.get("incarnation", f"boot-{node}")
        stream = said.get("replication_id", "")
        took_writes = said.get("took_writes", False)
        words[node] = BootstrapConfirmation(
            node, 600 + number, life, place, cluster, tuple(Branch(*b) for b in history), stream, took_writes
        )
    return words


def endpoints(epochs: list[int | str]) -> tuple[EndpointView, ...]:
    """Return one endpoint for each epoch in which this node points it to itself. `none` means that the node does not manage it."""
    return tuple(EndpointView("dns db", None if epoch == "none" else int(epoch)) for epoch in epochs)


def own_member(node: str, service: ServiceView, at_s: float, said: MemberView | None) -> MemberView:
    """Return this node's member view, with the service's current state instead of the one in its last heartbeat."""
    same = ("state", "position", "history", "stopped_for_epoch", "upstream", "receiving", "system_identifier", "pending_restore")
    alike = {name: getattr(service, name) for name in (*same, "is_reloaded", "is_append_only")}
    own = MemberView(node, heartbeat_at=instant(at_s), incarnation=f"boot-{node}", **alike)
    if said is None:
        return own
    published = (
        "problem",
        "paused_epoch",
        "sightings",
        "shared_settings",
        "promised_epoch",
        "epoch_state",
        "consent",
        "storage",
        "last_write_wall_s",
    )
    return replace(own, **{name: getattr(said, name) for name in published})


def routes(raw: list[Any], moment: Callable[[Any], Instant | None]) -> tuple[VipView, ...]:
    """Return the VIPs, each of which is given as `present`, `absent` or a mapping. `to_instant` converts a scenario's times."""
    made = []
    for said in raw:
        words = Words("vips", {"present": said == "present"} if isinstance(said, str) else said)
        present = words.take("present", default=False)
        asked = moment(words.take("asked"))
        name = words.take("name", "vip 192.0.2.100")
        rival = words.take("rival", "")
        made.append(VipView(name, None if present == "unknown" else present, rival, asked))
        words.close()
    return tuple(made)


def override(said: Mapping[str, Any]) -> Override:
    """Return an override. By default it is the forced failover that made pg1 the leader."""
    words = Words("overrides", said)
    at = Position(*words.take("position", [2, 3000]))
    copy_all = words.take("copy_all", default=False)
    made = Override(words.take("epoch", 7), words.take("node", "pg1"), words.take("timeline", 3), at, copy_all=copy_all)
    words.close()
    return made


def orders(raw: list[Mapping[str, Any]], when: Callable[[float | None, float], Instant]) -> tuple[OpenOrder, ...]:
    """Return the open orders, each with the identity `o`.

    A recovery begins epoch 8 with all three members. An order expects no data loss unless `loses` is set.
    """
    made = []
    for said in raw:
        words = Words("orders", said)
        kind = OrderKind(words.take("kind"))
        down = tuple(words.take("assume_down", []))
        keeps = words.take("keeps_primary", default=False)
        position = words.take("position")
        order = Order(
            OrderRequest(kind, words.take("node", "pg2"), down),
            epoch=8 if kind is OrderKind.RECOVER and not keeps else 7,
            loss=DataLoss("Writes are lost") if words.take("loses", default=False) else None,
            position=None if position is None else Position(*position),
            nonce="n40",
            nodes=tuple(name for name in ("pg1", "pg2", "pg3") if name not in down),
            awaited=tuple(words.take("awaited", [])),
            keeps_primary=keeps,
            copy_all=words.take("copy_all", default=False),
            modes=(RejoinMode.REWIND, RejoinMode.COPY),
            identity="o",
            who="ada",
        )
        made.append(OpenOrder(order, 850, when(words.take("seen"), 0.1)))
        words.close()
    return tuple(made)
