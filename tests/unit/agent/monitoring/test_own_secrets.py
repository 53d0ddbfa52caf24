"""A check's own secrets are masked in its own output, however plain they are."""

import json
import os
from pathlib import Path

import pytest
from aiohttp import web
from aiohttp.test_utils import TestServer

from agent.configuration.check_kinds import build_check
from agent.configuration.loader import parse
from agent.demo.throwaway_postgres import free_port
from agent.monitoring.facts import flatten
from agent.monitoring.probing import Outcome, Prober
from agent.toolkit.security.masking import MASK, mask
from tests.polling import WAIT_LIMIT_S

PLAIN = pytest.mark.parametrize("secret", ["Sunflower", "qz", "4711"])


async def run(**entry: object) -> Outcome:
    check = build_check(parse(json.dumps({"checks": {"it": entry}}), "quorate.yaml", os.environ).checks["it"])
    outcome = await Prober(check).run(WAIT_LIMIT_S)
    await check.close()
    return outcome


@PLAIN
@pytest.mark.parametrize("source", ["env", "option", "variable"])
async def test_commands_output_has_no_secret(secret: str, source: str, monkeypatch: pytest.MonkeyPatch) -> None:
    script = 'for s in "$DB_PASSWORD" "$@"; do last=$s; done; echo "login $last failed, -p$last, a_$last|user_$last=1"; exit 2'
    if source == "variable":
        monkeypatch.setenv("IPMI_PASSWORD", secret)
    arguments = {"env": [], "option": ["--password", secret], "variable": ["-P", "${IPMI_PASSWORD}"]}[source]
    outcome = await run(type="exec", command=["sh", "-c", script, "sh", *arguments], env={"DB_PASSWORD": secret} if source == "env" else {})
    assert outcome.result.sentence == f"login {MASK} failed, -p{MASK}, a_{MASK}"
    assert outcome.measured.samples[-1].labels == {"label": f"user_{MASK}"}
    assert secret not in str((outcome.result.log, flatten(outcome.result.facts)))
    assert mask(f"other {secret}") == f"other {secret}", "other messages are not garbled"


async def test_secret_that_is_cut_off_is_masked() -> None:
    outcome = await run(type="exec", command=["sh", "-c", 'printf "%0113d $DB_PASSWORD" 0 >&2'], env={"DB_PASSWORD": "Sunflower"})
    assert outcome.result.sentence.endswith(f"0 {MASK}\u2026")


@PLAIN
async def test_secret_from_a_file_is_masked_when_the_server_repeats_it(secret: str, tmp_path: Path) -> None:
    async def repeat(request: web.Request) -> web.Response:
        return web.json_response({"state": f"bad {request.headers['X-Auth']}"})

    (tmp_path / "headers").write_text(f"X-Auth: {secret}\n")
    app = web.Application()
    app.router.add_get("/", repeat)
    async with TestServer(app) as server:
        outcome = await run(type="http", url=str(server.make_url("/")), headers_file=str(tmp_path / "headers"), expect_json={"state": "ok"})
    assert f"bad {MASK}" in outcome.result.sentence


async def test_secret_that_is_also_the_hosts_name_is_not_revealed_by_a_mask() -> None:
    closed_port = free_port()
    outcome = await run(type="redis", host="localhost", port=closed_port, password="localhost")
    assert f"localhost:{closed_port}" in outcome.result.sentence
