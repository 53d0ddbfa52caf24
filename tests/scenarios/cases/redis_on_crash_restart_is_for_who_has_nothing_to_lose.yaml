about: on_crash says restart, but what was in Redis' memory is gone, and another member has it.
given:
  node: pg1
  group: {engine: redis, on_crash: restart}
  service: {state: down, position: none, since: 0s ago}
  outcomes: {FenceService: {ended: 0s ago}}
expect:
  situation: crashed
  rules: [give-up]
  commands: [{VacateLease: {record.cause: "Redis stopped, and pg2 has data that it may not have saved"}}]
