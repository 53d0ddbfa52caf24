about: >-
  In async mode, a member that is more than max_lag behind the old leader's last known position is not elected. The group waits for a better
  one.
given:
  lease: {state: vacated, moved: 2s ago}
  service: {stopped_for_epoch: 7, upstream: none, position: [3, 3500]}
  members: {pg3: {heard: 60s ago}}
expect: {situation: vacant, rules: [], commands: [], possible: false}
