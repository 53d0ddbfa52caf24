about: The lease key is missing. Only the leader may recreate it, so a standby waits regardless of the votes.
given:
  lease: {key: absent}
  service: {stopped_for_epoch: 7, upstream: none}
  votes: {pg2: down, pg3: down}
expect: {situation: key_lost, rules: [], commands: []}
