about: The named member keeps its upstream until all others have consented. Then it replaces a lease that it cannot even read.
given:
  lease: {key: unreadable}
  orders: [{kind: recover, awaited: [pg3]}]
  members: {pg1: {state: down}, pg2: {consent: o}, pg3: {consent: o, upstream: none, stopped_for_epoch: 8}}
expect: {situation: recovering, commands: []}
then:
  - at: 1s
    given: {members: {pg1: {consent: o}}}
    expect: {commands: [{StopReceiving: {epoch: 8}}]}
  - at: 2s
    given: {service: {upstream: none, stopped_for_epoch: 8}}
    expect:
      rules: [recover, prepare-recovery, recovery-holds-votes]
      commands: [{RecoverGroup: {record.epoch: 8, record.holder: pg2, record.sync_set: [], keeps_lease: false}}]
  - at: 3s
    given: {members: {pg3: {position: [3, 5001]}}}
    expect: {commands: [{FinishOrder: {outcome: refused}}]}
