about: >-
  The hosts lose each other for 8 s while clients still reach Redis (async), which alone has their last writes. It is suspended at its
  deadline and continues afterwards, with its VIP and the same connections to its replicas.
engine: redis
start: {leader: h1, coordinator_leader: h2}
group: {durability: async, vip: 192.0.2.100/24}
steps:
  - {at: 1s, fault: partition, a: [h1], b: [h2, h3]}
  - {wait: 0s, fault: partition, a: [h2], b: [h3]}
  - {wait: 8s, fault: heal}
  - {after: whole, wait: 3s, host: h1, shell: "was_only_suspended; ! grep 'Connection with replica [0-9].* lost' $LAB/h1/pg/data.quorate.log"}
until: 2s
expect: {leader_changes: 0, acknowledged_lost_max: 0, writable_overlap_s_max: 0, all_streaming: true, outage_s_max: 5.5}
