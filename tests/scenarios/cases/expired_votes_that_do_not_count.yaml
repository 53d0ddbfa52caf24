about: A vote does not count if it is from another epoch, from a voter without a recent heartbeat, or from a node that is not a voter.
given:
  group: {witnesses: [edge1]}
  lease: {moved: 60s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  observation: {writable: false}
  votes: {pg2: down, pg3: {epoch: 6}, edge1: {down: true}, stranger: down}
  members: {pg1: {heard: 60s ago}, pg3: {stopped_for_epoch: 7, upstream: none}, edge1: {heard: 3.5s ago}}
expect: {situation: expired, rules: [], commands: [], blocking: ["no failover quorum (votes needed from nodes other than the leader: 3, available: 2)"]}
