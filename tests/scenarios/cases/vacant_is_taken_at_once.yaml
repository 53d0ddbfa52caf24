about: >-
  The primary crashed, and its agent released the lease. The best standby stops streaming, reports its final position, and takes the lease.
given:
  lease: {state: vacated, moved: 0.1s ago, cause: the service crashed}
  members: {pg3: {stopped_for_epoch: 7, upstream: none}}
  observation: {writable: false}
expect:
  situation: vacant
  rules: [stop-receiving]
  commands: [{StopReceiving: {epoch: 7}}]
then:
  - at: 0.05s
    given: {service: {stopped_for_epoch: 7, upstream: none}}
    expect:
      situation: vacant
      rules: [acquire-lease]
      commands:
        - TakeLease:
            record.epoch: 8
            record.holder: pg2
            record.state: held
            record.heir: null
            record.sync_set: null
            record.cause: PostgreSQL crashed on pg1
            replaced_entry.index: 900
            votes: []
