about: All hosts lose power, and boot while the coordinator stays down. The outage must be paged, and its whole length reported.
hosts: {h1: {}, h2: {}, h3: {witness: true}}
start: {leader: h1}
group: {vip: 192.0.2.100/24}
workload: {every: 500ms}
steps:
  - {at: 2s, fault: host_down, host: [h1, h2, h3]}
  - {wait: 2s, fault: host_up, host: [h1, h2, h3]}
  - {wait: 0s, fault: coordinator_down}
  - wait: 10s
    host: h3
    shell: |
      eventually grep -sq '"is_outage": true' "$LAB/notifications.log"
      if quorate status | grep 'lease key is missing'; then false; fi
  - {wait: 0s, fault: coordinator_up}
until: whole
expect: {acknowledged_lost_max: 0, writable_overlap_s_max: 0}
