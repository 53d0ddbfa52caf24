about: The synchronous standby keeps running until the leader has removed it from the sync set, and is not started again.
given: {group: {durability: sync}, shutdown: 0s ago}
expect: {rules: [stay-down], commands: []}
then:
  - at: 0.1s
    given: {lease: {sync_set: []}}
    expect: {rules: [shut-down], commands: [StopService]}
  - at: 0.2s
    given: {service: {state: down}}
    expect: {rules: [stay-down], commands: []}
