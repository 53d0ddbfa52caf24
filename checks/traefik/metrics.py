"""Read Traefik's Prometheus metrics, the only source for the time of the last reload and for all loaded certificates.

Traefik 3 does not count failed reloads (and in Traefik 2 the count was always 0), so a rejected file shows only in its log. The check
detects a file that is newer than the last reload. It misses an invalid file that is written in place if Traefik loaded its empty beginning
in the same second. Everything that the file defined is then gone, which `routers`, `services` and `requests` detect.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from pathlib import Path

from prometheus_client.parser import text_string_to_metric_families
from prometheus_client.samples import Sample

from checks.findings import Cause, Finding, degraded, unknown
from checks.http_client import HttpSession
from checks.network import ProbeFailed, Reason
from checks.traefik.facts import Certificate

RELOADED = "traefik_config_last_reload_success"
NOT_AFTER = "traefik_tls_certs_not_after"
_FILE_TYPES = frozenset({".yaml", ".yml", ".toml"})
"""The file types that Traefik reads from a directory."""


@dataclass(frozen=True, slots=True)
class Metrics:
    """The values of one scrape."""

    reloaded_wall_s: float
    """The time of the last reload, in whole seconds."""
    certificates: tuple[Certificate, ...]


async def read_metrics(session: HttpSession) -> Metrics:
    """Scrape the metrics. Raises ProbeFailed, with advice if they are not enabled."""
    response = await session.get_lines("", RELOADED.encode(), NOT_AFTER.encode())
    if response.status == 404:
        raise ProbeFailed(
            Reason.LOCAL,
            f"there are no metrics at {session.url}. Enable them (`metrics: {{prometheus: {{}}}}`) or use the URL of their entry point",
        )
    if response.status != 200:
        raise ProbeFailed(
            Reason.LOGIN if response.status in {401, 403} else Reason.FAILED, f"{session.name} returned HTTP {response.status}"
        )
    return parse(response.text, session.name)


def parse(text: str, name: str) -> Metrics:
    """Parse the RELOADED and NOT_AFTER metrics. Raises ProbeFailed if the text is invalid or has no reload time."""
    try:
        samples = [sample for family in text_string_to_metric_families(text) for sample in family.samples]
    except ValueError, KeyError, IndexError:
        raise ProbeFailed(Reason.GARBAGE, f"{name} did not return valid Prometheus metrics") from None
    reloaded = [sample.value for sample in samples if sample.name == RELOADED]
    if not reloaded:
        raise ProbeFailed(Reason.LOCAL, f"{name} has none of Traefik's metrics")
    return Metrics(max(reloaded), tuple(_newest(sample for sample in samples if sample.name == NOT_AFTER)))


def _newest(samples: Iterable[Sample]) -> Iterable[Certificate]:
    """Return the newest certificate for each set of names. Traefik keeps listing a replaced certificate until it is restarted."""
    newest: dict[str, Certificate] = {}
    for sample in samples:
        names = sample.labels.get("sans") or sample.labels.get("cn", "")
        if names not in newest or newest[names].expires_wall_s < sample.value:
            newest[names] = Certificate(names, int(sample.labels.get("serial") or 0), sample.value)
    return newest.values()


def reload_findings(paths: Iterable[Path], reloaded_wall_s: float, now_wall_s: float, reload_within_s: float) -> Iterator[Finding]:
    """Yield a finding for each file that changed after the last reload and more than `reload_within_s` ago.

    Directories are searched recursively.
    """
    for path in paths:
        try:
            files = [entry for entry in path.rglob("*") if entry.suffix in _FILE_TYPES and entry.is_file()] if path.is_dir() else [path]
            changed = {entry: entry.stat().st_mtime for entry in files}
        except OSError as error:
            yield unknown(Cause.PROBE_FAILED, f"cannot read {path} (config_files): {error.strerror}")
            continue
        for file, changed_s in changed.items():
            if int(changed_s) > reloaded_wall_s and now_wall_s - changed_s > reload_within_s:
                yield degraded(
                    Cause.CONFIGURATION_NOT_LOADED,
                    (
                        f"no configuration was reloaded after {file} changed (reload_within: {reload_within_s:g} s). See Traefik's log, "
                        "unless the change has no effect"
                    ),
                )
