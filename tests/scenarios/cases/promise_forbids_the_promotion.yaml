about: >-
  A takeover that was sent before a failsafe acknowledgement has committed late. This node is elected, but is not promoted until the
  acknowledgement has expired.
given:
  node: pg2
  lease: {holder: pg2, epoch: 8, promotions: [[7, pg1, 3, 2, 3000], [8, pg2, 4, 3, 0]]}
  held_lease: {began: 1s ago}
  service: {state: standby}
  promise: {epoch: 7, given: 3s ago}
expect: {situation: promoting, never: [PromoteService]}
then:
  - at: 3s
    given: {promise: {given: 6s ago}, lease: {moved: 0.3s ago}}
    expect: {situation: promoting, commands: [PromoteService]}
