about: A point-in-time restore is prepared on the paused leader. The resume is refused, and the data directory is not touched.
given:
  node: pg1
  lease: {paused: true}
  held_lease: {sent: 1.1s ago}
  fences: {paused: false}
  service: {state: down, sealed: false, pending_restore: it is not finished}
  intents: [{kind: resume}]
expect:
  rules: [renew, leave-restore, finish-intent]
  commands:
    - RenewLease: {record.paused: true}
    - FinishIntent: {outcome: refused, sentence: "Resuming would undo the restore on pg1: it is not finished"}
then:
  - at: 0.1s
    given: {service: {state: primary, sealed: true, pending_restore: ""}, members: {pg3: {state: down, pending_restore: it is not finished}}}
    expect:
      commands:
        - RenewLease: {record.paused: true}
        - FinishIntent: {outcome: refused, sentence: "Resuming would undo the restore on pg3: it is not finished"}
  - at: 0.2s
    given: {members: {pg3: {pending_restore: ""}}}
    expect: {commands: [{RenewLease: {record.paused: false}}]}
