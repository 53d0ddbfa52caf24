about: With two voters, it is unknown which of them has the network fault, so no lease is taken by force.
given:
  group: {members: {pg1: {}, pg2: {}}}
  service: {stopped_for_epoch: 7, upstream: none}
  votes: {pg2: down}
  observation: {writable: false}
expect: {situation: rejoining, never: [TakeLease, StopReceiving]}
then:
  - at: 20s
    expect: {situation: rejoining, never: [TakeLease, StopReceiving]}
