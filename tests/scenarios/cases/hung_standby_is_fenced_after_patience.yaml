about: A standby that does not respond is fenced after quorum.patience.
given: {service: {state: hung, since: 9.9s ago}}
expect: {situation: rejoining, rules: [], commands: [], wakes_within: 0.1s}
then:
  - at: 0.1s
    expect: {situation: rejoining, rules: [fence-hung], commands: [FenceService]}
