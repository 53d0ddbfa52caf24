import re
from importlib.resources import files

import pytest

from agent.web.page import ASSETS, SCRIPTS
from tests.unit.agent.web.fake_agent import FakeAgent, http_request, serving


async def test_status_page_and_its_assets_are_served() -> None:
    async with serving(FakeAgent()) as port:
        page = await http_request(port, "/")
        assert (page.status, page.headers["Content-Type"]) == (200, "text/html; charset=utf-8")
        assert "default-src 'self'" in page.headers["Content-Security-Policy"]
        linked = re.findall(r'(?:src|href)="([^"]+)"', page.body.decode())
        assert sorted(linked) == ["/static/status.css", "/static/status.js", "/static/unknown.svg"]
        for path in linked:
            assert (await http_request(port, path)).status == 200


@pytest.mark.parametrize("name", ["nothing.js", "..%2Fserver.py", "%2e%2e/%2e%2e/errors.py", "status.html%00"])
async def test_files_other_than_the_assets_are_404(name: str) -> None:
    async with serving(FakeAgent()) as port:
        assert (await http_request(port, f"/static/{name}")).status == 404


@pytest.mark.parametrize("name", sorted(ASSETS))
async def test_assets_use_no_external_urls_and_never_render_data_as_html(name: str) -> None:
    async with serving(FakeAgent()) as port:
        text = (await http_request(port, f"/static/{name}")).body.decode()
    text = text.replace('xmlns="http://www.w3.org/2000/svg"', "")  # an XML namespace, which is never fetched
    assert not re.search(r"https?://|innerHTML|insertAdjacentHTML|document\.write|eval\(|style=", text)


@pytest.mark.parametrize("name", sorted(set(SCRIPTS) - {"charts.js"}))
def test_scripts_read_only_the_views_and_compute_no_figure(name: str) -> None:
    """A figure that the page needs belongs in agent/web/views. Only the charts do arithmetic on one, to place it."""
    text = files("agent.web").joinpath("static", name).read_text()
    assert not re.findall(r"toFixed|toPrecision|NumberFormat|Math\.floor|\.reduce\(|\.\w+_(?:s|bytes|ratio) [-+*/<>]|wall_s [-+<>]", text)
    assert not re.findall(r"/api/v1/(?:status|overview|history|checks|groups)", text)
