about: The named member was stuck in recovery. The starts that failed before the order neither end it nor delay its own start.
given:
  lease: {moved: 70s ago}
  orders: [{kind: recover, assume_down: [pg1], copy_all: true, loses: true, seen: 2s ago}]
  service: {state: down}
  outcomes: {StartService: {ok: false, failures: 5}}
  members: {pg1: {heard: 70s ago}, pg2: {consent: o}, pg3: {upstream: none}}
expect: {situation: recovering, commands: [{StartService: {epoch: 8, finish_recovery: true}}]}
then:
  - at: 1s
    given: {outcomes: {StartService: {ok: false, failures: 6, command: {epoch: 8}}}}
    expect: {commands: [{FinishOrder: {outcome: refused}}]}
