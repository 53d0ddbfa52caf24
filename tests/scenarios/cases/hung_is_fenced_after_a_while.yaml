about: The holder's service answers no more. After a ttl it is killed and can start anew; the lease is renewed meanwhile.
given: {node: pg1, service: {state: hung, since: 4.9s ago}}
expect: {situation: hung, rules: [], commands: [], wakes_within: 0.1s}
then:
  - at: 0.1s
    given: {tenure: {sent: 0.1s ago}}
    expect: {situation: hung, rules: [fence-hung], commands: [{FenceService: {cause: the service did not respond for 5 s, hands_over: true}}]}
