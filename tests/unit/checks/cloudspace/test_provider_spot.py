import json
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st
from pydantic import ValidationError

from checks.base import RunLog
from checks.cloudspace.facts import Phase, ProviderFacts
from checks.cloudspace.provider_spot import NOTICES_TAIL_BYTES, SpotOptions, read_notices
from checks.network import ProbeFailed, Progress
from tests.servers.spot import ORGANISATION, REFRESH_TOKEN, Spot, spot

NOTICE = {"cloudspace": "alpha-east", "Server": "b2e1", "IP": "192.0.2.12", "Time": "2026-10-05T09:29:12Z"}


async def query(provider: Spot, **options: object) -> ProviderFacts:
    defaults = {"type": "spot", "organisation": ORGANISATION, "token": REFRESH_TOKEN, "api_url": provider.url, "login_url": provider.url}
    return await SpotOptions.model_validate({**defaults, **options}).connect("alpha-east").query(Progress(RunLog()))


async def test_autoscaled_pool_has_no_fixed_size_and_takes_its_won_count_from_the_cloudspace_bids() -> None:
    async with spot() as provider:
        provider.put(bids={"id-1": {"bidName": "id-1", "type": "spot", "wonCount": 4}})
        provider.put_pool("id-1", bidStatus="Fulfilled")
        provider.pools["spotnodepools"][0]["spec"]["autoscaling"] = {"enabled": True, "minNodes": 4, "maxNodes": 25}
        (pool,) = (await query(provider, pools={"runners": "id-1"})).pools
    assert (pool.name, pool.label, pool.wanted, pool.min, pool.max, pool.won) == ("runners", "id-1", None, 4, 25, 4)


async def test_a_cloudspace_without_a_phase_is_not_ready() -> None:
    async with spot() as provider:
        provider.put("")
        assert (await query(provider)).state is Phase.UNFAMILIAR


@pytest.mark.parametrize("organisation", ["org_Example1", "example-org", "Example", "org-example1"])
async def test_organisation_is_found_by_any_of_its_names(organisation: str) -> None:
    async with spot() as provider:
        provider.put()
        assert (await query(provider, organisation=organisation)).region == "us-east-iad-1"


async def test_login_service_error_is_not_reported_as_a_wrong_token() -> None:
    async with spot() as provider:
        provider.fault = 500
        with pytest.raises(ProbeFailed, match="the provider's login service returned HTTP 500"):
            await query(provider)


@pytest.mark.parametrize("token_options", [{}, {"token": "a", "token_file": "/a"}])
def test_exactly_one_token_option_is_required(token_options: dict[str, str]) -> None:
    with pytest.raises(ValidationError, match="expected token"):
        SpotOptions.model_validate({"type": "spot", "organisation": "a", **token_options})


def test_latest_preemption_notice_per_server_is_read_even_from_a_long_file(tmp_path: Path) -> None:
    file = tmp_path / "notices"
    assert read_notices(None) == read_notices(file) == ()
    later = {**NOTICE, "Time": "2026-10-05T10:00:00Z"}
    file.write_text("\n".join([json.dumps(NOTICE)] * (2 * NOTICES_TAIL_BYTES // 80) + [json.dumps(later)]))
    assert [notice.time.hour for notice in read_notices(file)] == [10]
    with pytest.raises(ProbeFailed, match=r"notices_file .*: Is a directory"):
        read_notices(tmp_path)


@given(st.binary(max_size=120))
def test_invalid_notice_line_is_skipped(tmp_path_factory: pytest.TempPathFactory, line: bytes) -> None:
    file = tmp_path_factory.getbasetemp() / "garbage"
    file.write_bytes(line + b"\n" + json.dumps(NOTICE).encode())
    assert len(read_notices(file)) == 1
