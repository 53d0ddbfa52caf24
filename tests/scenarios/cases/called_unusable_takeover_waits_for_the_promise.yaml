about: A failsafe acknowledgement forbids every kind of takeover, including a forced one.
memory: {voted_out_since: 60s ago, lease_free_since: 30s ago}
given:
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
  promise: {epoch: 7, given: 1s ago}
expect: {situation: called_unusable, never: [TakeLease]}
then:
  - at: 4.7s
    expect: {situation: called_unusable, commands: [TakeLease]}
