coordination:
  consul: {sites: {east: {url: "http://192.0.2.11:8500"}, west: {url: "http://198.51.100.11:8500"}}}
api: {peer_key_file: /etc/quorate/peer.key, tokens_file: /etc/quorate/tokens.yaml}
nodes:
  r1: {address: 192.0.2.11, site: east, api: "192.0.2.11:8480"}
  r2: {address: 198.51.100.11, site: west, api: "198.51.100.11:8480"}
groups:
  cache:
    engine: redis
    members: {r1: {}, r2: {}}
    durability: sync
    sites: {first: east}
    redis: {data_dir: /srv/r1, config_file: /etc/redis.conf}
