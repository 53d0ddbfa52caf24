"""Reads what a Postgres has that streaming replication does not copy: replication slots and pg_hba.conf. Needs a superuser.

The result travels in every heartbeat, so it is bounded, and a rule is represented by its line number and a digest, never by its text.
"""

from __future__ import annotations

import hashlib

from pydantic import TypeAdapter

from actions.postgres.instance import SLOT_PREFIX
from agent.decision.view import Inventory
from checks.postgres.client import Connection
from checks.postgres.facts import read_answer

MAX_SLOTS = 20
MAX_RULES = 50
"""Further rules share the last digest."""

# Rules for replication alone often differ by host, and the agent tests those logins directly. Options that hold a secret are left out.
_INVENTORY = """
SELECT json_build_array(
  (SELECT coalesce(json_agg(json_build_array(slot_name, slot_type = 'logical') ORDER BY slot_name), '[]')
    FROM pg_replication_slots WHERE NOT temporary),
  (SELECT coalesce(json_agg(json_build_array(line_number, json_build_array(type, database, user_name, address, netmask, auth_method,
      ARRAY(SELECT option FROM unnest(options) AS option WHERE option !~ '^(ldapbindpasswd|radiussecrets)='))::text)), '[]')
    FROM pg_hba_file_rules WHERE line_number IS NOT NULL AND database IS DISTINCT FROM '{replication}')
)::text
"""
_ANSWER = TypeAdapter(tuple[list[tuple[str, bool]], list[tuple[int, str]]])


async def read_inventory(connection: Connection, timeout_s: float) -> Inventory:
    """Raises ProbeFailed."""
    slots, rules = await read_answer(connection, _INVENTORY, timeout_s, "Postgres", _ANSWER)
    if len(rules) > MAX_RULES:
        rules[MAX_RULES - 1 :] = [(rules[MAX_RULES - 1][0], "".join(text for _, text in rules[MAX_RULES - 1 :]))]
    return Inventory(
        logical_slots=tuple(name for name, is_logical in slots if is_logical)[:MAX_SLOTS],
        physical_slots=tuple(name for name, is_logical in slots if not is_logical and not name.startswith(SLOT_PREFIX))[:MAX_SLOTS],
        access_rules=tuple((line, hashlib.blake2s(text.encode(), digest_size=4).hexdigest()) for line, text in rules),
    )
