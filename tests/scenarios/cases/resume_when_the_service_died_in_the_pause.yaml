about: >-
  The leader's service died during the pause, and the renewal that should have ended the pause never arrived. The leader takes the next
  epoch first, and fences the service afterwards.
given:
  node: pg1
  lease: {moved: 20s ago, paused: true}
  held_lease: {sent: 20s ago, attempts: [{sent: 18s ago, paused: false}]}
  fences: {armed: none}
  service: {state: down, since: 60s ago}
  intents: [{kind: resume}]
expect: {situation: crashed, rules: [reacquire-lease], commands: [{TakeLease: {record.epoch: 8, record.paused: false}}]}
