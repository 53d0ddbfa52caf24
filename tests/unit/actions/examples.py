"""Values that the unit tests of the actions share."""

from dataclasses import replace
from pathlib import Path

from actions.postgres.instance import PostgresInstance
from actions.redis.instance import Address, RedisInstance

_EXAMPLE = PostgresInstance(
    node="n1", data_dir=Path("/data"), socket_dir=Path("/run/pg"), port=5432, log_file=Path("/log"), os_user=None, bin_dir=None
)


def instance(**changes: object) -> PostgresInstance:
    """Return a Postgres instance that does not exist on disk."""
    return replace(_EXAMPLE, **changes)  # type: ignore[arg-type]


def redis(directory: Path, **overrides: object) -> RedisInstance:
    """Return a Redis instance whose server is not running."""
    paths = {"data_dir": directory / "data", "log_file": directory / "log", "config_file": directory / "redis.conf"}
    return RedisInstance(**{"node": "n1", "local": Address("127.0.0.1", 1), **paths, **overrides})  # type: ignore[arg-type]
