about: Somebody started the leader's Redis again, with what it had saved. Made master, it would have its replicas throw away the rest.
given:
  node: pg1
  group: {engine: redis}
  service: {state: standby, position: [3, 4000], since: 4s ago}
expect:
  situation: promoting
  rules: [fence-failed-promotion]
  commands: [{FenceService: {cause: Redis restarted without data that pg2 still has}}]
then:
  - at: 0.2s
    given: {service: {state: down, position: none, since: 0.1s ago}, outcomes: {FenceService: {ended: 0s ago}}}
    expect:
      situation: crashed
      rules: [give-up]
      commands: [{VacateLease: {record.cause: "Redis stopped, and pg2 has data that it may not have saved"}}]
