about: In sync mode, only a member of the sync set has every acknowledged write. No other standby takes the lease, even if it is ahead.
given:
  node: pg3
  group: {durability: sync}
  lease: {state: vacated, moved: 9s ago}
  service: {stopped_for_epoch: 7, upstream: none, position: [3, 9000]}
  members: {pg2: {heard: 60s ago}}
expect: {situation: vacant, rules: [], commands: []}
