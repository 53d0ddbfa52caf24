from agent.engines.redis.reader import members_at, unexpected_replicas


async def test_replica_address_is_matched_to_a_member_configured_by_name_or_address() -> None:
    nodes = {("192.0.2.1", 6379): "r1", ("localhost", 6380): "r2", ("no-such-host.invalid", 6381): "r3", ("::1", 6382): "r4"}
    replicas = ("192.0.2.1:6379", "127.0.0.1:6380", "[::1]:6382", "127.0.0.1:6379", "192.0.2.1:6380")
    members = await members_at((*replicas, "192.0.2.1:0"), nodes)
    assert members == {"192.0.2.1:6379": "r1", "127.0.0.1:6380": "r2", "[::1]:6382": "r4"}
    assert unexpected_replicas((*replicas, "192.0.2.1:0"), members) == ("127.0.0.1:6379", "192.0.2.1", "192.0.2.1:6380")
