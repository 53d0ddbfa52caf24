about: >-
  This node reaches the coordinator, but the leader does not, and may be in failsafe mode. So many voters may have acknowledged that its
  lease could still be valid. There is no veto and no remote fence.
memory: {vetoed_since: 5s ago}
given:
  group: {remote_fence: true}
  lease: {moved: 6s ago}
  members: {pg3: {sightings: [[pg1, 7, 0.1]], promised_epoch: 7}}
expect: {situation: expired, rules: [], commands: []}
