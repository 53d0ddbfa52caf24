about: The primary no longer responds. After one ttl it is killed, so that it can be restarted. The lease is renewed in the meantime.
given: {node: pg1, service: {state: hung, since: 4.9s ago}}
expect: {situation: hung, rules: [], commands: [], wakes_within: 0.1s}
then:
  - at: 0.1s
    given: {held_lease: {sent: 0.1s ago}}
    expect: {situation: hung, rules: [fence-hung], commands: [{FenceService: {cause: the service did not respond for 5 s, releases_lease: true}}]}
