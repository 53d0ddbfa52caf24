about: The leader released the lease, and reading that ended this member's failsafe acknowledgement. It takes the lease without waiting.
given:
  lease: {state: vacated, moved: 0.1s ago}
  members: {pg1: {state: down}, pg3: {stopped_for_epoch: 7, receiving: false, upstream: none}}
  service: {stopped_for_epoch: 7, receiving: false, upstream: none}
expect: {situation: vacant, commands: [TakeLease]}
