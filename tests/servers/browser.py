"""A headless Chromium, driven by a minimal WebDriver client. It makes no connections outside this machine."""

import asyncio
import base64
import http.client
import json
import os
import shutil
import subprocess
import tempfile
from functools import partial
from pathlib import Path
from types import TracebackType
from typing import Any, Self

from agent.demo.throwaway_postgres import free_port
from tests.polling import eventually_async
from tests.servers.one_process import wait_for_startup

RESPONSE_TIMEOUT_S = 60.0
SHOWN_S = 30.0
ENTER = "\ue007"
ARGUMENTS = (
    *("--headless=new", "--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking"),
    *("--disable-component-update", "--disable-sync", "--hide-scrollbars"),
)


class Browser:
    """One browser window."""

    def __init__(self, chromium: Path) -> None:
        self._chromium = chromium
        self._directory = Path(tempfile.mkdtemp(prefix="q-browser-"))
        self._port = free_port()
        self._session = ""

    def __enter__(self) -> Self:
        driver = shutil.which("chromedriver")
        assert driver is not None
        with (self._directory / "log").open("wb") as log:
            command = [driver, f"--port={self._port}"]
            environment = {**os.environ, "HOME": str(self._directory), "TMPDIR": str(self._directory)}
            self._driver = subprocess.Popen(command, stdout=log, stderr=log, env=environment, start_new_session=True)
        as_root = ("--no-sandbox",) if os.geteuid() == 0 else ()  # without it Chromium does not start as root
        arguments = [*ARGUMENTS, *as_root, f"--user-data-dir={self._directory}/profile"]
        options = {"binary": str(self._chromium), "args": arguments}
        self._session = self._open({"capabilities": {"alwaysMatch": {"browserName": "chrome", "goog:chromeOptions": options}}})
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None) -> None:
        try:
            if self._session:
                self._command("DELETE", "")
        finally:
            self._driver.terminate()
            self._driver.wait(10)
            shutil.rmtree(self._directory, ignore_errors=True)

    def _open(self, capabilities: object) -> str:
        def opened() -> str:
            try:
                return str(self._send("POST", "/session", capabilities)["sessionId"])
            except OSError:  # chromedriver is not listening yet
                return ""

        return wait_for_startup(opened, self._driver, self._directory / "log")

    def _command(self, method: str, path: str, body: object = None) -> Any:
        return self._send(method, f"/session/{self._session}{path}", body)

    def _send(self, method: str, path: str, body: object) -> Any:
        connection = http.client.HTTPConnection("127.0.0.1", self._port, timeout=RESPONSE_TIMEOUT_S)
        try:
            text = None if method == "DELETE" else json.dumps(body or {})
            connection.request(method, path, text, {"Content-Type": "application/json"})
            value = json.loads(connection.getresponse().read())["value"]
        finally:
            connection.close()
        assert not (isinstance(value, dict) and "error" in value), value
        return value

    # ------------------------------------------------------------ interaction

    def size(self, width: int, height: int) -> None:
        """Emulate a device with this screen size."""
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": width < 600}
        self._command("POST", "/goog/cdp/execute", {"cmd": "Emulation.setDeviceMetricsOverride", "params": metrics})

    def open(self, url: str) -> None:
        self._command("POST", "/url", {"url": url})

    def run(self, script: str, *arguments: object) -> Any:
        """Run JavaScript in the page and return its result."""
        return self._command("POST", "/execute/sync", {"script": script, "args": list(arguments)})

    def text(self, selector: str) -> str:
        """Return the element's visible text, or an empty string if there is no such element."""
        return str(self.run("return document.querySelector(arguments[0])?.innerText ?? ''", selector))

    def click(self, selector: str) -> None:
        """Click the element as a user would. It must exist and must not be covered."""
        (element_id,) = self._command("POST", "/element", {"using": "css selector", "value": selector}).values()
        self._command("POST", f"/element/{element_id}/click")

    def double_click(self, selector: str) -> None:
        element = self._command("POST", "/element", {"using": "css selector", "value": selector})
        click = [{"type": kind, "button": 0} for kind in ("pointerDown", "pointerUp")]
        actions = [{"type": "pointerMove", "origin": element, "x": 0, "y": 0}, *click, {"type": "pause", "duration": 100}, *click]
        self._command("POST", "/actions", {"actions": [{"type": "pointer", "id": "mouse", "actions": actions}]})

    def type(self, keys: str) -> None:
        """Press these keys, wherever the focus is."""
        actions = [{"type": kind, "value": key} for key in keys for kind in ("keyDown", "keyUp")]
        self._command("POST", "/actions", {"actions": [{"type": "key", "id": "keyboard", "actions": actions}]})

    def is_in_viewport(self, selector: str) -> bool:
        """Return whether the whole element is visible without scrolling."""
        script = """
            const box = document.querySelector(arguments[0])?.getBoundingClientRect();
            return box !== undefined && box.height > 0 && box.top >= 0 && box.left >= 0
                && box.bottom <= innerHeight && box.right <= innerWidth;
        """
        return bool(self.run(script, selector))

    def screenshot(self, file: Path) -> None:
        """Save the viewport as WebP at twice the resolution, without the empty space below the content."""
        width, height = self.run("return [innerWidth, Math.min(innerHeight, Math.ceil(document.body.getBoundingClientRect().bottom))]")
        clip = {"x": 0, "y": 0, "width": width, "height": height, "scale": 2}
        shot = {"cmd": "Page.captureScreenshot", "params": {"format": "webp", "quality": 70, "clip": clip}}
        file.write_bytes(base64.b64decode(self._command("POST", "/goog/cdp/execute", shot)["data"]))

    def errors(self) -> list[str]:
        """Return the errors in the browser's console."""
        return [entry["message"] for entry in self._command("POST", "/se/log", {"type": "browser"}) if entry["level"] == "SEVERE"]


class Page:
    """The web UI in a browser, for a test whose event loop also runs the server."""

    def __init__(self, browser: Browser) -> None:
        self._browser = browser

    async def run(self, script: str, *arguments: object) -> Any:
        return await asyncio.to_thread(self._browser.run, script, *arguments)

    async def text(self, selector: str) -> str:
        return " ".join((await asyncio.to_thread(self._browser.text, selector)).split())

    async def texts(self, selector: str) -> list[str]:
        raw_texts = await self.run("return [...document.querySelectorAll(arguments[0])].map((one) => one.innerText)", selector)
        return [" ".join(text.split()) for text in raw_texts]

    async def wait_for_text(self, selector: str, expected: str) -> None:
        """Wait until the first matching element contains the expected text."""

        async def is_shown() -> bool:
            return expected in await self.text(selector)

        await eventually_async(is_shown, SHOWN_S, f"{selector} contains {expected}")

    async def wait_for_texts(self, selector: str, expected: list[str]) -> None:
        """Wait until the texts of all matching elements equal `expected`."""

        async def is_shown() -> bool:
            return await self.texts(selector) == expected

        try:
            await eventually_async(is_shown, SHOWN_S, f"{selector} lists {expected}")
        except AssertionError:
            assert await self.texts(selector) == expected, await self.texts(selector)

    async def tab(self) -> tuple[str, str]:
        """Return the banner's level and the page title, and assert that the tab's icon matches the level."""
        level, icon, title = await self.run("return [window.banner.dataset.level, window.icon.getAttribute('href'), document.title]")
        assert icon == f"/static/{level}.svg"
        return level, title

    async def press(self, selector: str) -> None:
        await asyncio.to_thread(self._browser.click, selector)

    async def confirm(self) -> None:
        """Press the open dialog's button, as soon as it takes a confirmation."""
        await eventually_async(partial(self.run, "return document.querySelector('#order-go').ariaDisabled !== 'true'"))
        await self.run("document.querySelector('#order-go').focus()")
        await self.type(ENTER)

    async def type(self, keys: str) -> None:
        await asyncio.to_thread(self._browser.type, keys)
