about: >-
  The lease has expired and a quorum reports the primary as down, but one voter still sees it accept writes. The lease is taken only when no
  voter sees that any more.
memory: {lease_free_since: 2s ago}
given:
  group: {witnesses: [edge1, edge2]}
  lease: {moved: 6s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}, edge1: {sightings: [[pg1, 7, 0.4]]}}
  observation: {writable: false}
  votes: {pg2: down, pg3: down, edge2: down}
expect: {situation: vetoed, rules: [], commands: [], wakes_within: 1s}
then:
  - at: 1s
    given: {members: {edge1: {sightings: []}}}
    expect: {situation: expired, commands: [TakeLease]}
