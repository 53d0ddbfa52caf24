about: A primary that is too busy to respond is killed after quorum.patience, not after ttl. The released lease records the cause.
given: {node: pg1, service: {state: hung, is_busy: true, since: 9.9s ago}}
expect: {situation: hung, rules: [], commands: [], wakes_within: 0.1s}
then:
  - at: 0.1s
    expect: {rules: [fence-hung], commands: [{FenceService: {cause: the service was busy and did not respond for 10 s, releases_lease: true}}]}
  - at: 0.3s
    given:
      service: {state: down, is_busy: false, since: 0.1s ago}
      outcomes: {FenceService: {ended: 0.05s ago, command: {cause: it was busy, releases_lease: true}}}
    expect: {rules: [release-lease], commands: [{VacateLease: {record.cause: quorate killed its service because it was busy}}]}
