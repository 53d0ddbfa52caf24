"""A real Traefik on loopback, for tests: an entry point `traefik` with /ping and the API, one called `web`, and a file provider.

with TraefikServer(binary, DYNAMIC) as traefik:
    traefik.start()
"""

import urllib.error
import urllib.request
from pathlib import Path

from agent.demo.throwaway_postgres import free_port
from tests.servers.one_process import OneProcess


class TraefikServer(OneProcess):
    """A Traefik instance in its own directory.

    `dynamic` is the YAML for its file provider, and `arguments` are added to its command line. With `watches_folder`, the provider reads
    every .yaml file in `directory` instead of only that one.
    """

    def __init__(
        self, binary: Path, dynamic: str, *arguments: str, insecure_api: bool = True, ping: bool = True, watches_folder: bool = False
    ) -> None:
        super().__init__("traefik")
        self.port = free_port()
        self.web_port = free_port()
        self.dynamic_file = self.directory / "dynamic.yaml"
        self.dynamic_file.write_text(dynamic)
        self._command = [
            str(binary),
            f"--entrypoints.traefik.address=127.0.0.1:{self.port}",
            f"--entrypoints.web.address=127.0.0.1:{self.web_port}",
            f"--providers.file.directory={self.directory}" if watches_folder else f"--providers.file.filename={self.dynamic_file}",
            "--providers.providersthrottleduration=100ms",
            "--global.checknewversion=false",
            "--global.sendanonymoususage=false",
            *(["--api.insecure=true"] if insecure_api else []),
            *(["--ping=true"] if ping else []),
            *arguments,
        ]
        self._has_api = insecure_api

    @property
    def url(self) -> str:
        return f"http://127.0.0.1:{self.port}"

    def start(self) -> None:
        """Start Traefik and wait until its API responds or, without an API, until it sends any response."""
        self.run(*self._command)
        self.wait_for_startup(self._is_ready)

    def change(self, dynamic: str) -> None:
        """Replace the dynamic configuration atomically. If the file were written in place, Traefik could read it while it is empty."""
        new = self.dynamic_file.with_suffix(".new")
        new.write_text(dynamic)
        new.replace(self.dynamic_file)

    def _is_ready(self) -> bool:
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        try:
            with opener.open(f"{self.url}/api/overview", timeout=2):
                return True
        except urllib.error.HTTPError as error:
            error.close()
            return not self._has_api  # 404 until it has read its first configuration
        except OSError:
            return False
