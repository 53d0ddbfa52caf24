about: >-
  The old primary still accepts writes after its lease has expired. The best candidate runs the configured remote fence, and waits before it
  repeats it.
given:
  group: {remote_fence: true}
  lease: {moved: 6s ago}
  members: {pg3: {sightings: [[pg1, 7, 0.1]]}}
expect: {situation: vetoed, rules: [], commands: [], wakes_within: 1.1s}
then:
  - at: 1.1s
    expect: {situation: vetoed, rules: [fence-remotely], commands: [{FenceRemotely: {node: pg1, led_epoch: 7}}]}
  - at: 1.2s
    given: {in_flight: [FenceRemotely]}
    expect: {situation: vetoed, rules: [remote-busy], commands: []}
  - at: 2s
    given: {in_flight: [], outcomes: {FenceRemotely: {ended: 0.1s ago}}}
    expect: {situation: vetoed, rules: [], commands: []}
  - at: 12.1s
    given: {outcomes: {FenceRemotely: {ended: 10.2s ago}}}
    expect: {situation: vetoed, rules: [fence-remotely], commands: [FenceRemotely]}
