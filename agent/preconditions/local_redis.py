"""The node's own Redis, for the tests that query it."""

from __future__ import annotations

from actions.redis.instance import RedisInstance
from agent.engines.redis.builder import redis_instance
from agent.preconditions.definition import Context


def local_redis(context: Context) -> RedisInstance:
    return redis_instance(context.configuration, context.group_name, context.node)
