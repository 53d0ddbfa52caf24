about: A recovery names another member. The leader renews until it has stopped, consents, and reports its final position as a standby.
given: {node: pg1, held_lease: {sent: 1.1s ago}, orders: [{kind: recover, awaited: [pg1]}]}
expect:
  situation: recovering
  rules: [renew, prepare-recovery, recovery-holds-votes]
  commands: [RenewLease, {StopService: {epoch: 8, saves_data: true}}]
then:
  - at: 0.5s
    given: {service: {state: down}}
    expect:
      situation: recovering
      rules: [recovery-holds-lease, prepare-recovery, recovery-holds-votes, consent]
      commands: [{ConsentToRecovery: {order: o, keeps_lease: false}}]
  - at: 1s
    given: {held_lease: none, members: {pg1: {consent: o}}}
    expect: {commands: [{StartService: {isolated: true, finish_recovery: false}}]}
  - at: 2s
    given: {service: {state: standby}}
    expect: {commands: [{StopReceiving: {epoch: 8}}]}
