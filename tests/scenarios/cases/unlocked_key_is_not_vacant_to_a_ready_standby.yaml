about: An unlocked key is not taken before the lease expires, even by a standby that has two votes and its final position.
given:
  lease: {locked_by: none, moved: 4s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
  members: {pg1: {heard: 4s ago}}
expect: {situation: silent, rules: [], commands: []}
