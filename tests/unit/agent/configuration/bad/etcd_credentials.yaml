coordination:
  etcd:
    sites:
      east: {url: "http://192.0.2.11:2379", user: quorate}
      west: {url: "http://198.51.100.11:2379", password_file: /etc/quorate/etcd.password}
nodes:
  pg1: {api: 192.0.2.11:8480, site: east}
  pg2: {api: 198.51.100.11:8480, site: west}
