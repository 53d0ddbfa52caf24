about: A Redis that was started without its replication history copies the leader's data by a full synchronisation.
given:
  node: pg2
  group: {engine: redis}
  service: {state: standby, position: [0, 0], history: [], upstream: none, receiving: false}
expect: {situation: rejoining, rules: [rejoin], commands: [{RejoinService: {leader: pg1, mode: copy}}]}
