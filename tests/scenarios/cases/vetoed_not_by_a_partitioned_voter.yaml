about: >-
  By design, there is no veto from a voter that cannot reach the coordinator, from a sighting that is too old, or from one about another
  epoch.
memory: {lease_free_since: 2s ago}
given:
  group: {witnesses: [edge1, edge2]}
  lease: {moved: 6s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members:
    pg3: {stopped_for_epoch: 7, upstream: none, sightings: [[pg1, 6, 0.1]]}
    edge1: {heard: 3.1s ago, sightings: [[pg1, 7, 0]]}
    edge2: {heard: 1s ago, sightings: [[pg1, 7, 2.1]]}
  observation: {writable: false}
  votes: {pg2: down, pg3: down, edge2: down}
expect: {situation: expired, commands: [TakeLease]}
