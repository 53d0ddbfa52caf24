"""Tests of the dialog for an operator's requests, in a real browser with a fake agent."""

import asyncio
from collections.abc import AsyncIterator
from dataclasses import replace
from pathlib import Path

import pytest

from agent.configuration.tokens import TokenFile
from agent.decision.command import IntentOutcome
from agent.web.access import Access
from tests.polling import holds_async
from tests.servers.browser import ENTER, Browser, Page
from tests.unit.agent.web.fake_agent import AWAITING_APPROVAL, FakeAgent, serving

pytestmark = [pytest.mark.slow, pytest.mark.extended]
SWITCH_OVER = ".orders button:first-child"
PAUSE = ".orders button:last-child"
TOKEN = "a token that costs 5 €"


@pytest.fixture
async def agent() -> FakeAgent:
    return FakeAgent(remediation_runs=(AWAITING_APPROVAL,))


async def opened(browser: Browser, address: str) -> Page:
    page = Page(browser)
    await asyncio.to_thread(browser.size, 1280, 800)
    await asyncio.to_thread(browser.open, f"http://{address}/?check=pg-alive")
    await page.wait_for_text(".check[open] .actions", "Silence…")
    await page.wait_for_text("#approvals", "quorate remediation approve r1")
    return page


@pytest.fixture
async def page(browser: Browser, agent: FakeAgent) -> AsyncIterator[Page]:
    async with serving(agent) as port:
        yield await opened(browser, f"127.0.0.1:{port}")


async def fill(page: Page, **values: str) -> None:
    await page.run("for (const [name, value] of Object.entries(arguments[0])) document.forms[0].elements[name].value = value", values)


async def confirm_twice(page: Page, answer: str) -> None:
    await page.confirm()
    await page.confirm()
    await page.wait_for_text("#order-answer", answer)


async def test_switchover_needs_two_confirmations_and_a_double_click_is_one(page: Page, browser: Browser, agent: FakeAgent) -> None:
    await page.press(SWITCH_OVER)
    await fill(page, why="<b>kernel</b> update")
    await asyncio.to_thread(browser.double_click, "#order-go")
    await holds_async(lambda: not agent.intents, 1.0)
    assert await page.text("#order-go") == "Yes, switch over now"
    await page.confirm()
    await page.wait_for_text("#order-answer.good", "Done: pg2 leads.")
    assert [(intent.kind, intent.why) for intent in agent.intents.values()] == [("switchover", "<b>kernel</b> update")]


async def test_approval_needs_two_confirmations(page: Page, agent: FakeAgent) -> None:
    await page.press("#approvals .step > button")
    await page.confirm()
    assert agent.calls == []
    await page.confirm()
    await page.wait_for_text("#order-answer", "Approved")
    (approval,) = agent.calls
    assert approval.endswith("agrees to r1")


async def test_request_is_refused_if_the_leader_has_changed_since_the_dialog_was_opened(page: Page, agent: FakeAgent) -> None:
    await page.press(SWITCH_OVER)
    agent.swap_leader()
    await confirm_twice(page, 'Refused: nothing was done, because the state has changed (leader was "pg1" and is now "pg2")')
    assert agent.intents == {}


async def test_dialog_shows_nothing_of_an_earlier_one(page: Page, agent: FakeAgent) -> None:
    agent.request_outcome = None
    await page.press(SWITCH_OVER)
    await fill(page, why="disk swap", node="pg2")
    await confirm_twice(page, "The request was submitted")
    await page.press("#order-leave")
    await page.press(PAUSE)
    agent.intents = {key: replace(intent, outcome=IntentOutcome.DONE) for key, intent in agent.intents.items()}

    async def is_fresh() -> bool:
        return (await page.text("#order-answer"), await page.text("#order-go")) == ("", "Pause…")

    await holds_async(is_fresh, 1.5)
    await confirm_twice(page, "The request was submitted")
    assert [(intent.kind, intent.node, intent.why) for intent in agent.intents.values()][1:] == [("pause", None, "")]


async def test_silence_leaves_no_defaults_and_returns_the_focus(page: Page, agent: FakeAgent) -> None:
    await page.run("document.querySelector('.actions button').focus()")
    await page.type(ENTER)
    await fill(page, why="migration", duration_s="604800")
    await page.confirm()
    await page.wait_for_text("#order-answer", "is silenced")
    agent.document = replace(agent.document, silences=agent.silences.active())
    await page.wait_for_text(".check[open] .actions", "End the silence…")
    await page.type(ENTER)
    await page.wait_for_texts(".actions :focus", ["Silence…"])
    await page.type(ENTER)
    assert await page.run("return [document.forms[0].why.value, document.forms[0].duration_s.value]") == ["", "3600"]


async def test_refusal_looks_like_one_and_can_be_repeated(page: Page, agent: FakeAgent) -> None:
    agent.request_outcome = (IntentOutcome.REFUSED, "no member is eligible")
    await page.press(SWITCH_OVER)
    await confirm_twice(page, "Refused: no member is eligible.")
    assert await page.texts("#order-answer.bad")
    agent.request_outcome = (IntentOutcome.DONE, "pg2 leads")
    await confirm_twice(page, "Done")


async def test_stopped_agent_is_reported_in_words(browser: Browser, agent: FakeAgent) -> None:
    async with serving(agent) as port:
        page = await opened(browser, f"127.0.0.1:{port}")
        await page.press(PAUSE)
    await confirm_twice(page, "This agent is unreachable. Nothing was sent.")


async def test_token_may_have_any_character_and_ends_with_its_removal(browser: Browser, agent: FakeAgent, tmp_path: Path) -> None:
    file = tmp_path / "tokens.yaml"
    file.write_text(f"tokens: [{{name: anna, roles: [operator], token: {TOKEN}}}]")
    file.chmod(0o600)
    async with serving(agent, Access(TokenFile(file))) as port:
        page = await opened(browser, f"127.0.0.1:{port}")
        await page.press(PAUSE)
        await fill(page, token=TOKEN)
        await confirm_twice(page, "Done")
        await page.press("#order-leave")

        file.write_text("tokens: []")
        await page.press(PAUSE)
        await confirm_twice(page, "Refused: unknown token. Enter a token with the role operator.")
        assert [intent.who for intent in agent.intents.values()] == ["token anna"]
