"""Tests of the `etcd` check that need no server. tests/integration/checks/test_etcd.py has those with a real one."""

from __future__ import annotations


def options_at(host: str, port: int) -> dict[str, object]:
    return {"url": f"http://{host}:{port}"}
