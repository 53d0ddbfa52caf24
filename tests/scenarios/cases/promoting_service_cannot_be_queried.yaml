about: >-
  The elected member's service cannot be queried, because its password was changed. It was never the primary in this epoch, so it is fenced
  to let another member try. A primary that has accepted writes is left alone.
given: {node: pg1, service: {state: unknown}, lease: {promotions: [[6, pg3, 3, 2, 3000], [7, pg1, 4, 3, 0]]}}
expect: {situation: promoting, rules: [], commands: []}
then:
  - at: 10s
    given: {held_lease: {sent: 0s ago}, lease: {moved: 0s ago}}
    expect: {situation: promoting, rules: [fence-failed-promotion], commands: [{FenceService: {cause: the service did not accept writes for 10 s}}]}
  - at: 10.1s
    given: {lease: {promotions: [[7, pg1, 4, 3, 3000]]}}
    expect: {rules: [], commands: []}
