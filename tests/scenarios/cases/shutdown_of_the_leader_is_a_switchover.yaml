about: The leader's host shuts down. It stops cleanly, names its successor with the final position, and does not restart the service.
given: {node: pg1, shutdown: 0s ago}
expect: {situation: stepping_down, rules: [shut-down], commands: [{StopService: {cause: shutdown, immediate: false}}]}
then:
  - at: 0.3s
    given: {service: {state: down, since: 0s ago, position: [3, 5128], is_position_final: true}, outcomes: {StopService: {ended: 0s ago}}}
    expect:
      rules: [release-lease, stay-down]
      commands: [{VacateLease: {record.heir: pg2, record.final_position: [3, 5128]}}]
