about: >-
  A takeover was forced half a minute ago. The next may follow after the cooldown, which doubles with each further one within an hour.
memory: {voted_out_since: 60s ago, lease_free_since: 30s ago}
given:
  lease: {forced_epochs: [6]}
  forced: {6: 30s ago}
  service: {stopped_for_epoch: 7, upstream: none}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  votes: {pg2: down, pg3: down}
  observation: {writable: false}
expect: {situation: force_held, never: [TakeLease, StopReceiving]}
then:
  - at: 30.1s
    expect: {situation: called_unusable, commands: [TakeLease]}
  - at: 31s
    given: {lease: {forced_epochs: [5, 6]}, forced: {5: 600s ago}}
    expect: {situation: force_held, never: [TakeLease]}
  - at: 89s
    expect: {situation: force_held, never: [TakeLease], wakes_within: 1.1s}
  - at: 90.1s
    expect: {situation: called_unusable, commands: [TakeLease]}
