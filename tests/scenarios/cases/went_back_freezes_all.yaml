about: >-
  The coordinator shows an older epoch than this node has seen. It does not renew, take the lease, vote, follow or rejoin until an operator
  decides.
given:
  highest_epoch: 9
  went_back: true
  lease: {state: vacated, moved: 60s ago}
  service: {stopped_for_epoch: 7, upstream: none}
expect:
  situation: went_back
  rules: [lease-frozen]
  commands: []
then:
  - at: 0.1s
    given: {lease: {state: held, moved: 4s ago}, service: {position: [2, 9000]}, observation: {writable: false}}
    expect: {situation: went_back, rules: [lease-frozen], commands: []}
  - at: 0.2s
    given: {service: {position: [3, 100]}, lease: {moved: 0.1s ago}}
    expect: {situation: went_back, rules: [lease-frozen], commands: []}
