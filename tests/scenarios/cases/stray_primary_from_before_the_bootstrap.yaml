about: The first agent finds a running primary, and cannot reach the coordinator. The primary keeps running, unless it is sealed.
given: {lease: none, last_read_at: never, service: {state: primary, sealed: false, upstream: none}}
expect: {situation: stray_primary, rules: [], commands: []}
then:
  - at: 0.1s
    given: {lease: none, last_read_at: never, service: {state: primary, sealed: true, upstream: none}}
    expect: {situation: stray_primary, rules: [fence-without-lease], commands: [FenceService]}
