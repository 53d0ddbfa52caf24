about: on_crash is restart, but the data in Redis's memory is lost and another member has it. The leader releases the lease instead.
given:
  node: pg1
  group: {engine: redis, on_crash: restart}
  service: {state: down, position: none, since: 0s ago}
  outcomes: {FenceService: {ended: 0s ago}}
expect:
  situation: crashed
  rules: [release-lease]
  commands: [{VacateLease: {record.cause: "Redis stopped, and pg2 has data that it may not have saved"}}]
