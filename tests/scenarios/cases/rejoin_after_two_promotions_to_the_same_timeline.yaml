about: >-
  Both this node and the leader were promoted to timeline 3. pg_rewind would report that no rewind is needed, so the node is reinitialised.
given: {service: {upstream: none, own_timelines: [[6, 3]]}}
expect: {situation: rejoining, rules: [rejoin], commands: [{RejoinService: {mode: copy}}]}
