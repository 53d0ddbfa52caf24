about: With two voters, the survivor's vote is enough. A majority would need the vote of the dead node.
given:
  group: {members: {pg1: {}, pg2: {}}}
  lease: {moved: 6s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  observation: {writable: false}
  votes: {pg2: down}
  members: {pg1: {heard: 6s ago}}
expect: {situation: expired, rules: [acquire-lease], commands: [TakeLease]}
