about: >-
  The lease has expired, but only one of three voters reports the primary as down. One node's network fault must not cause a failover.
given:
  lease: {moved: 60s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  observation: {writable: false}
  votes: {pg2: down, pg3: up}
  members: {pg1: {heard: 60s ago}, pg3: {stopped_for_epoch: 7, upstream: none}}
expect: {situation: expired, rules: [], commands: []}
