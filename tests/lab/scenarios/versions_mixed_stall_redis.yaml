about: >-
  Version 0.5.0 runs a Redis group under a write load, and one member is upgraded: first only its agent, and then its watchdog. With each
  combination on the leader, all hosts stall, and then only the leader does. The other hosts follow, and a stall then causes no failover. It
  needs a clone with its history.
engine: redis
settings: {appendonly: "yes"}
workload: {wait_for: 1}
start: {leader: h1, coordinator_leader: h3}
group: {durability: sync, vip: 192.0.2.100/24}
before:
  - {host: h1, shell: start_with_release d20b7106}
steps:
  - {at: 1s, host: h2, shell: install_version this agent}
  - {after: whole, host: h2, shell: eventually quorate status --check}
  - {wait: 0s, phase: all stall under the old version, fault: freeze_host, host: [h1, h2, h3]}
  - {wait: 8s, fault: heal}
  - {after: whole, host: h1, shell: eventually lead_here; eventually quorate status --check}
  - {after: whole, phase: the old version stalls alone, fault: freeze_agent, host: h1}
  - {after: takeover, fault: heal}
  - {after: whole, host: h2, shell: eventually lead_here; eventually quorate status --check}
  - {after: whole, phase: all stall under a new agent with the old watchdog, fault: freeze_host, host: [h1, h2, h3]}
  - {wait: 8s, fault: heal}
  - {after: whole, host: h2, shell: eventually lead_here; eventually quorate status --check}
  - {after: whole, phase: the new agent stalls alone, fault: freeze_agent, host: h2}
  - {after: takeover, fault: heal}
  - {after: whole, phase: the watchdog is upgraded, host: h2, shell: "! grep service.suspended $LAB/h2/agent.log && install_version this watchdog"}
  - {after: whole, host: h2, shell: eventually lead_here; eventually quorate status --check}
  - {after: whole, phase: all stall under the new version, fault: freeze_host, host: [h1, h2, h3]}
  - {wait: 8s, fault: heal}
  - {after: whole, host: h2, shell: eventually lead_here; eventually quorate status --check}
  - {after: whole, phase: the new version is cut off, fault: partition, a: [h2], b: [h1, h3]}
  - {after: takeover, fault: heal}
  - {after: whole, phase: the other hosts are upgraded, host: [h3, h1], shell: install_version this}
  - {after: whole, host: h1, shell: eventually lead_here; eventually quorate status --check}
  - {after: whole, phase: all stall after the upgrade, fault: freeze_host, host: [h1, h2, h3]}
  - {wait: 8s, fault: heal}
  - {after: whole, host: h1, shell: "eventually grep service.continued $LAB/h1/agent.log; led_by h1 main"}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true}
