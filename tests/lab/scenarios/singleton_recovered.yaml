about: The coordinator is wiped while both members of a service group are down. After `recover` the service runs again, on one host.
engine: service
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24, service: {runs: leader}}
steps:
  - {at: 0s, fault: host_down, host: [h1, h2]}
  - {at: 0s, fault: coordinator_wipe}
  - {at: 0s, fault: heal}
  - at: 0s
    host: h3
    shell: |
      eventually advises 'quorate recover main --to h1'
      refused quorate reinit main h2 --yes --accept-data-loss
      obey "$ADVICE"
      eventually curl -sf -o /dev/null http://192.0.2.100/
      eventually prints True status "all(member['healthy'] for member in members)"
  - {after: whole, fault: host_down, host: h1}
  - {after: takeover, fault: host_up, host: h1}
until: whole
expect: {vip_overlap_s_max: 0, leader_changes: 1, all_streaming: true}
