about: A held lease that is paused never expires, however long it is not renewed and regardless of the votes.
given:
  lease: {moved: 3600s ago, paused: true}
  service: {stopped_for_epoch: 7, upstream: none}
  observation: {writable: false}
  votes: {pg2: down, pg3: down}
  members: {pg1: {heard: 3600s ago}}
expect: {situation: paused, rules: [], commands: [], blocking: [the group is paused]}
