"""Configuration files with sites, for tests that start no server."""

TWO_SITES = """\
coordination:
  consul:
    token_file: /t
    sites:
      east: {url: "http://192.0.2.11:8500"}
      west: {url: "http://198.51.100.11:8500", token: hidden}
api: {peer_key_file: /k, tokens_file: /o}
nodes:
  e1: {address: 192.0.2.11, api: "192.0.2.11:8480", site: east}
  e2: {address: 192.0.2.12, api: "192.0.2.12:8480", site: east}
  w1: {address: 198.51.100.11, api: "198.51.100.11:8480", site: west}
  w2: {address: 198.51.100.12, api: "198.51.100.12:8480", site: west}
groups:
  pg:
    engine: postgres
    postgres: {data_dir: /srv/pg, socket_dir: /run/postgresql}
    members: {e1: {}, e2: {}, w1: {}, w2: {}}
    durability: sync
    sites: {first: east}
"""

THREE_SITES = """\
coordination:
  consul: {url: ["http://192.0.2.11:8500", "http://198.51.100.11:8500", "http://203.0.113.11:8500"]}
api: {peer_key_file: /k, tokens_file: /o}
nodes:
  e1: {address: 192.0.2.11, api: "192.0.2.11:8480", site: east}
  e2: {address: 192.0.2.12, api: "192.0.2.12:8480", site: east}
  w1: {address: 198.51.100.11, api: "198.51.100.11:8480", site: west}
  w2: {address: 198.51.100.12, api: "198.51.100.12:8480", site: west}
  n1: {address: 203.0.113.11, api: "203.0.113.11:8480", site: north}
groups:
  pg:
    engine: postgres
    postgres: {data_dir: /srv/pg, socket_dir: /run/postgresql}
    members: {e1: {}, e2: {}, w1: {}, w2: {}}
    witnesses: [n1]
    durability: sync
    sites: {sync_standby: other_site}
"""


def edited(text: str, changes: dict[str, str]) -> str:
    for old, new in changes.items():
        assert old in text, old
        text = text.replace(old, new)
    return text
