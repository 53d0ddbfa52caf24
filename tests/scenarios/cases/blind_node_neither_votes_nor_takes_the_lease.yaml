about: A node that cannot reach the coordinator neither votes nor takes the lease, whatever it read last.
given:
  lease: {moved: 60s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  observation: {writable: false}
  votes: {pg3: down}
  members: {pg1: {heard: 60s ago}}
  last_read_at: 3.1s ago
expect: {situation: blind, rules: [], commands: []}
