"""Runs the applications in apps/ on the lab's client, and evaluates what each library has seen.

An application prints one line for each result, with these fields between tabs: the wall clock time, the client's name, `ok` or `error`, the
number of the request, and the error. A name with a colon is a client that stores nothing, such as a listener.
"""

import re
import shutil
import sys
import time
from collections import defaultdict
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path

from tests.install.client_libraries import APPS
from tests.lab.installation.debian.manual import manual_script
from tests.lab.network import Host
from tests.plugins.left_out import require_part
from tests.polling import eventually

PAGE = "applications.md"
SNIPPETS = {
    "psycopg.py": ("libpq and psycopg", "python"),
    "sqlalchemy.py": ("SQLAlchemy", "python"),
    "asyncpg.py": ("asyncpg", "python"),
    "redis_py.py": ("redis-py", "python"),
    "node_postgres.js": ("node-postgres", "js"),
    "ioredis.js": ("ioredis", "js"),
    "bullmq.js": ("BullMQ", "js"),
    "celery_tasks.py": ("Celery", "python"),
}
SENTINEL_CLIENTS = 11
_LINE = re.compile(r"^([0-9.]+)\t([^\t\n]+)\t(ok|error)\t([0-9]+)\t(.*)\n", re.MULTILINE)


@dataclass(frozen=True)
class Result:
    at_s: float
    is_ok: bool
    number: int
    error: str


class Applications:
    """The applications of one scenario: `postgres`, `redis`, `jobs` or `sentinel`. They end with their host."""

    def __init__(self, host: Host, directory: Path, arguments: list[str], environment: Mapping[str, str]) -> None:
        libraries = require_part("client libraries")
        self._directory = directory
        directory.mkdir(exist_ok=True)
        for file, (heading, language) in SNIPPETS.items():
            (directory / file).write_text(manual_script(heading, PAGE, language))
        (directory / "App.java").write_text((APPS / "App.java").read_text().replace("// SNIPPET", manual_script("JDBC", PAGE, "java")))
        java = ("-Xmx128m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC", "-XX:-UsePerfData", "-cp", f"{libraries}/jars/*")
        commands = {"python": [sys.executable, APPS / "app.py"], "node": [shutil.which("node"), APPS / "app.js"]}
        if arguments[0] in ("postgres", "sentinel"):
            commands["java"] = [shutil.which("java"), *java, directory / "App.java"]
        if arguments[0] == "sentinel":
            commands["go"] = [libraries / "go-redis-app"]
        paths = {"PYTHONPATH": libraries / "python", "NODE_PATH": libraries / "node_modules", "SNIPPETS": directory}
        settings = {name: str(path) for name, path in paths.items()} | dict(environment)
        if arguments[0] == "jobs":
            settings["PYTHONPATH"] += f":{directory}/importable"
            (directory / "importable").mkdir()
            (directory / "celery_tasks.py").rename(directory / "importable" / "celery_tasks.py")
            worker = [sys.executable, "-P", "-m", "celery", "--app=celery_tasks", "worker", "--concurrency=1"]
            host.start_unit("celery-worker", worker, directory / "celery-worker.log", settings, restart=False)
        self._logs = [directory / f"{arguments[0]}-{language}.log" for language in commands]
        for log, command in zip(self._logs, commands.values(), strict=True):
            host.start_unit(log.stem, [*map(str, command), *arguments], log, settings, restart=False)

    def results(self) -> dict[str, list[Result]]:
        by_client = defaultdict(list)
        for log in self._logs:
            for at, name, event, number, error in _LINE.findall(log.read_text()):
                by_client[name].append(Result(float(at), event == "ok", int(number), error))
        return dict(sorted(by_client.items()))

    def wait_until_working(self, count: int, since_s: float | None = None) -> None:
        """Wait until this many clients have all had a success since the given wall clock time, or from now on."""
        since_s = since_s or time.time()
        working: dict[str, bool] = {}

        def are_working() -> bool:
            working.update({name: any(item.is_ok and item.at_s > since_s for item in items) for name, items in self.results().items()})
            return sum(working.values()) == count

        try:
            eventually(are_working)
        except AssertionError:
            last_lines = "\n".join(log.read_text()[-1500:] for log in self._logs)
            raise AssertionError(f"expected {count} working clients: {working}\n{last_lines}") from None

    def acknowledged(self, name: str) -> set[int]:
        return {result.number for result in self.results()[name] if result.is_ok}

    def report(self, title: str, fault_s: float, promotion_s: float) -> dict[str, float]:
        """Print what each client saw. Return how long after the promotion it had an error or a success, which is 0 if it never hung."""
        reactions_s = {}
        lines = [f"\n{title}: promotion after {promotion_s - fault_s:.1f} s"]
        for name, all_results in self.results().items():
            results = [result for result in all_results if result.at_s > fault_s]
            errors = [result.error for result in results if not result.is_ok]
            reactions_s[name] = next(result.at_s for result in results if result.at_s > promotion_s) - promotion_s
            recovery_s = next(result.at_s for result in results if result.is_ok and result.at_s > promotion_s) - promotion_s
            kinds = sorted({error[:45] for error in errors})[:3]
            lines.append(f"  {name:45} reacts {reactions_s[name]:5.2f} s, works {recovery_s:5.2f} s, {len(errors):2} errors {kinds}")
        sys.stdout.write("\n".join(lines) + "\n")
        return reactions_s
