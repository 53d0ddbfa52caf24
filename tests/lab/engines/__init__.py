"""The engine-specific parts of the lab, one module each. A new engine needs a module here, an entry in ENGINES, and scenarios.

A module is imported only when a scenario uses its engine, so the libraries and programs of the other engines need not be installed.
"""

from collections.abc import Callable, Mapping

from tests.lab.engines.base import LabEngine


def _postgres() -> LabEngine:
    from tests.lab.engines.postgres import PostgresLab  # noqa: PLC0415 - see above

    return PostgresLab()


def _redis() -> LabEngine:
    from tests.lab.engines.redis import RedisLab  # noqa: PLC0415 - see above

    return RedisLab()


def _sentinel() -> LabEngine:
    from tests.lab.engines.sentinel import SentinelLab  # noqa: PLC0415 - see above

    return SentinelLab()


def _service() -> LabEngine:
    from tests.lab.engines.service import ServiceLab  # noqa: PLC0415 - see above

    return ServiceLab()


ENGINES: Mapping[str, Callable[[], LabEngine]] = {"postgres": _postgres, "redis": _redis, "sentinel": _sentinel, "service": _service}
"""The engines by the value of `engine:` in a scenario, which is the same name as in quorate.yaml."""
