about: Both drills of a service that runs everywhere, measured from the witness through the VIP.
engine: service
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1, coordinator_leader: h3}
group: {lease: {ttl: 2s, renew: 400ms, fence_budget: 300ms}, vip: 192.0.2.100/24, drills: {client: {url: "http://192.0.2.100/"}}}
steps:
  - {at: 1s, phase: switchover, host: h1, shell: "eventually prints '' failed_guards switchover; drill succeeded switchover"}
  - after: whole
    phase: kill
    host: h1
    shell: |
      eventually prints "" failed_guards kill --now
      drill succeeded kill --now
      reported kill 'results["rpo_s"] is None and results["new_leader"] == "h1"'
until: whole
expect: {drill_off_s_max: 0.25, vip_overlap_s_max: 0, leader_changes: 2}
