"""Fills in `nodes` and `coordination` for a file that only monitors, on one node. Pure."""

from __future__ import annotations

from agent.configuration.model import Configuration
from agent.configuration.parsing.document import Tree

NODE = "local"


def with_single_node_defaults(values: dict[str, Tree]) -> dict[str, Tree]:
    """Return the file's values with the defaults, if it has checks, no group and at most one node."""
    nodes = values.get("nodes", {NODE: {}})
    if "checks" not in values or "groups" in values or not isinstance(nodes, dict) or len(nodes) != 1:
        return values
    state_dir = values.get("state_dir")
    if not (isinstance(state_dir, str) and state_dir.startswith("/")):  # an invalid value is reported once, for its own key
        state_dir = str(Configuration.model_fields["state_dir"].default)
    return {"nodes": nodes, "coordination": {"local": {"path": f"{state_dir}/_coordination/coordination.sqlite"}}, **values}
