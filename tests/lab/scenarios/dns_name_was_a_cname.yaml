about: >-
  The client knows only a name in PowerDNS, which is a CNAME until quorate starts, and caches it for its TTL of 5 s. The group goes through
  a switchover, a crash, a dead host and a return to the first host.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group:
  follows_leader: {dns: powerdns, dns_records: [db 5 IN CNAME h1, h1 IN A 192.0.2.11]}
workload: {through: name}
before:
  - host: h3
    shell: |
      eventually prints h1.example.test. python -c \
        "import dns.resolver; print(dns.resolver.resolve_at('192.0.2.200', 'db.example.test', 'CNAME')[0])"
steps:
  - {at: 3s, phase: switchover, command: switchover main --to h2}
  - {after: takeover, wait: 0s, host: h3, shell: "eventually quorate status --check"}
  - {wait: 10s, phase: crash, fault: kill_service, host: h2}
  - {after: takeover, wait: 0s, host: h3, shell: "eventually quorate status --check"}
  - {after: whole, wait: 10s, phase: dead host, fault: host_down, host: h1}
  - {after: takeover, wait: 8s, fault: host_up, host: h1}
  - {after: whole, wait: 0s, host: h3, shell: "eventually quorate status --check"}
  - {wait: 10s, phase: return, command: switchover main --to h1}
until: whole
expect: {outage_s_max: 13, dns_lag_s_max: 2, acknowledged_lost_max: 0, writable_overlap_s_max: 0, leader_changes: 4, all_streaming: true}
downtime_differs:
  shorter: The client caches the name for its TTL.
