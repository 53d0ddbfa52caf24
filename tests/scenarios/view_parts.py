"""Builders for the small parts of a scenario's view, such as times, modified lease records, replicas, VIPs and orders."""

from collections.abc import Callable, Mapping
from dataclasses import replace
from typing import Any

from agent.decision.command import RejoinMode
from agent.decision.group import Sites, SyncStandby
from agent.decision.lease import Debt, LeaseRecord, LeaseState, Override, Position, Receipt
from agent.decision.operator.order import DataLoss, OpenOrder, Order, OrderKind, OrderRequest
from agent.decision.view import BootstrapConfirmation, Branch, EndpointView, MemberView, ReceiptView, Replica, ServiceView, VipView
from agent.toolkit.instant import Instant
from tests.scenarios.values import Section

START = Instant(1_000_000 * 10**9, 900_000 * 10**9)
"""Second 0 of every scenario. The two clocks differ, as they do on a machine that has been suspended."""


def instant(elapsed_s: float) -> Instant:
    """Return the instant `elapsed_s` seconds after the start."""
    return START.after(elapsed_s)


def with_changes(record: LeaseRecord, section: Section) -> LeaseRecord:
    """Return the record with the fields that `section` sets."""
    if section.has("sync_set"):
        sync_set = section.pop("sync_set")
        record = replace(record, sync_set=None if sync_set is None else tuple(sync_set))
    if section.has("ttl"):
        record = replace(record, terms=replace(record.terms, ttl_s=section.pop("ttl")))
    if section.has("state"):
        record = replace(record, state=LeaseState(section.pop("state")))
    if section.has("debts"):
        record = replace(record, debts=tuple(Debt(*debt) for debt in section.pop("debts")))
    for key in ("forced_epochs", "shared"):
        if section.has(key):
            value = section.pop(key)
            record = replace(record, **{key: tuple(value) if isinstance(value, list) else value})
    for key in ("paused", "epoch", "holder", "sequence", "nonce"):
        if section.has(key):
            record = replace(record, **{key: section.pop(key)})
    section.close()
    return record


def replica(raw_fields: Mapping[str, Any], polled_at: Instant | None) -> Replica:
    """Return a standby as the primary sees it.

    The key `heard` is the time of its last reply, or `never`. It defaults to the time of the last poll, `polled_at`.
    """
    section = Section("replica", raw_fields)
    last_reply = section.pop("heard")
    if last_reply is None:
        last_alive_at = polled_at
    elif last_reply == "never":
        last_alive_at = None
    else:
        last_alive_at = instant(last_reply)
    replica = Replica(
        section.pop("name"),
        section.pop("streaming", default=True),
        section.pop("flushed", 5000),
        section.pop("sync", default=False),
        section.pop("sender", 100),
        section.pop("reply", ""),
        last_reply not in (None, "never"),
        last_alive_at,
    )
    section.close()
    return replica


def sites(raw_fields: Mapping[str, Any] | None) -> Sites | None:
    """Return the group's sites, or None if it has none. By default pg1 and pg2 are in east, and pg3 is in west."""
    if raw_fields is None:
        return None
    section = Section("sites", raw_fields)
    site_by_node = {"pg1": "east", "pg2": "east", "pg3": "west", **section.pop("of", {})}
    result = Sites(
        site_by_node, SyncStandby(section.pop("sync_standby", "same_site")), section.pop("failover_delay", 60.0), section.pop("active")
    )
    section.close()
    return result


def receipts(raw: Mapping[str, Any]) -> dict[str, ReceiptView]:
    """Return the stored fencing confirmations, by node."""
    by_node = {}
    for node, raw_fields in raw.items():
        section = Section(f"receipts.{node}", raw_fields)
        receipt = Receipt(section.pop("epoch", 6), section.pop("incarnation", f"boot-{node}"), tuple(section.pop("nonces", [])))
        by_node[node] = ReceiptView(section.pop("index", 650), receipt)
        section.close()
    return by_node


def forced_epochs(record: LeaseRecord, raw: Mapping[int, float], at_s: float) -> tuple[tuple[int, Instant], ...]:
    """Return when each forced takeover in the record was first seen. The default is two hours ago."""
    return tuple((epoch, instant(raw.get(epoch, at_s - 7200))) for epoch in record.forced_epochs)


def confirmations(
    raw: Mapping[str, Any], default_position: list[int], system_identifier: str, history: list[list[int]]
) -> dict[str, BootstrapConfirmation]:
    """Return the bootstrap confirmations, by node."""
    by_node = {}
    for number, (node, raw_fields) in enumerate(raw.items()):
        position = raw_fields.get("position", default_position)
        parsed_position = None if position == "none" else Position(*position)
        cluster_identifier = raw_fields.get("system_identifier", None if parsed_position is None else system_identifier)
        incarnation = raw_fields.get("incarnation", f"boot-{node}")
        replication_id = raw_fields.get("replication_id", "")
        was_primary = raw_fields.get("took_writes", False)
        by_node[node] = BootstrapConfirmation(
            node,
            600 + number,
            incarnation,
            parsed_position,
            cluster_identifier,
            tuple(Branch(*b) for b in history),
            replication_id,
            was_primary,
        )
    return by_node


def endpoints(epochs: list[int | str]) -> tuple[EndpointView, ...]:
    """Return one endpoint view per item. An item is the epoch in which this node manages the endpoint, or `none` if it does not."""
    return tuple(EndpointView("dns db", None if epoch == "none" else int(epoch)) for epoch in epochs)


def own_member_view(node: str, service: ServiceView, at_s: float, heartbeat: MemberView | None) -> MemberView:
    """Return this node's member view, with the service's current state instead of the one in its last heartbeat."""
    service_fields = ("state", "position", "history", "stopped_for_epoch", "upstream", "receiving", "system_identifier", "pending_restore")
    service_values = {name: getattr(service, name) for name in (*service_fields, "is_reloaded", "is_append_only")}
    member = MemberView(node, heartbeat_at=instant(at_s), incarnation=f"boot-{node}", **service_values)
    if heartbeat is None:
        return member
    heartbeat_fields = (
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
    return replace(member, **{name: getattr(heartbeat, name) for name in heartbeat_fields})


def vips(raw: list[Any], to_instant: Callable[[Any], Instant | None]) -> tuple[VipView, ...]:
    """Return the VIPs, each of which is given as `present`, `absent` or a mapping. `to_instant` converts a scenario's times."""
    views = []
    for raw_fields in raw:
        section = Section("vips", {"present": raw_fields == "present"} if isinstance(raw_fields, str) else raw_fields)
        present = section.pop("present", default=False)
        probed_at = to_instant(section.pop("asked"))
        name = section.pop("name", "vip 192.0.2.100")
        conflicting_mac = section.pop("rival", "")
        views.append(VipView(name, None if present == "unknown" else present, conflicting_mac, probed_at))
        section.close()
    return tuple(views)


def override(raw_fields: Mapping[str, Any]) -> Override:
    """Return an override. By default it is the forced failover that made pg1 the leader."""
    section = Section("overrides", raw_fields)
    position = Position(*section.pop("position", [2, 3000]))
    copy_all = section.pop("copy_all", default=False)
    result = Override(section.pop("epoch", 7), section.pop("node", "pg1"), section.pop("timeline", 3), position, copy_all=copy_all)
    section.close()
    return result


def orders(raw: list[Mapping[str, Any]], to_instant: Callable[[float | None, float], Instant]) -> tuple[OpenOrder, ...]:
    """Return the pending operator commands (failover, recover or reinit) that `raw` describes, each with the identity `o`.

    A recovery begins epoch 8 with all three members. A command expects no data loss unless `loses` is set.
    """
    open_orders = []
    for raw_fields in raw:
        section = Section("orders", raw_fields)
        kind = OrderKind(section.pop("kind"))
        assumed_down = tuple(section.pop("assume_down", []))
        keeps_primary = section.pop("keeps_primary", default=False)
        position = section.pop("position")
        order = Order(
            OrderRequest(kind, section.pop("node", "pg2"), assumed_down),
            epoch=8 if kind is OrderKind.RECOVER and not keeps_primary else 7,
            loss=DataLoss("Writes are lost") if section.pop("loses", default=False) else None,
            position=None if position is None else Position(*position),
            nonce="n40",
            nodes=tuple(name for name in ("pg1", "pg2", "pg3") if name not in assumed_down),
            awaited=tuple(section.pop("awaited", [])),
            keeps_primary=keeps_primary,
            copy_all=section.pop("copy_all", default=False),
            modes=(RejoinMode.REWIND, RejoinMode.COPY),
            identity="o",
            who="ada",
        )
        open_orders.append(OpenOrder(order, 850, to_instant(section.pop("seen"), 0.1)))
        section.close()
    return tuple(open_orders)
