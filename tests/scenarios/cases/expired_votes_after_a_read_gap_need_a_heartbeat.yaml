about: >-
  This node could not read the coordinator for a while. A vote that it finds afterwards may be from a voter that has since died, so it
  counts only after a new heartbeat.
given:
  lease: {moved: 60s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  observation: {writable: false}
  votes: {pg2: down, pg3: {index: 55}}
  connected_since: 0.5s ago
  members: {pg1: {heard: 60s ago}, pg2: {heard: 0.1s ago}, pg3: {heard: 0.5s ago, stopped_for_epoch: 7, upstream: none}}
expect: {rules: [], commands: []}
then:
  - at: 0.4s
    given: {members: {pg3: {heard: 0.1s ago, stopped_for_epoch: 7, upstream: none}}}
    expect: {rules: [acquire-lease], commands: [{TakeLease: {record.epoch: 8, votes: [[pg2, 700], [pg3, 55]]}}]}
