about: After a forced failover, a member that is past the fork starts in isolation and is not rewound, until an operator rebuilds it.
given:
  lease: {overrides: [{}]}
  service: {state: down, position: [2, 2900], history: [[1, 1000]]}
expect: {rules: [start], commands: [{StartService: {isolated: true}}]}
then:
  - at: 1s
    given: {service: {state: standby, position: [2, 3500], upstream: none}, outcomes: {StartService: {command: {isolated: true}}}}
    expect: {situation: diverged, rules: [keep-diverged], commands: []}
  - at: 2s
    given: {orders: [{kind: reinit}]}
    expect: {rules: [reinit], commands: [{RejoinService: {leader: pg1, mode: rewind, order: o}}]}
  - at: 3s
    given: {outcomes: {RejoinService: {ok: false, command: {order: o, mode: rewind}}}}
    expect: {rules: [reinit], commands: [{RejoinService: {mode: copy}}]}
  - at: 4s
    given: {outcomes: {RejoinService: {ok: true, command: {order: o, mode: copy}}}}
    expect: {rules: [reinit, finish-order], commands: [{FinishOrder: {outcome: done}}]}
  - at: 4.1s
    given: {in_flight: [FinishOrder]}
    expect: {rules: [reinit, order-busy], commands: []}
