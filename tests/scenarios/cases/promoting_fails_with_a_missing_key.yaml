about: >-
  Promotion keeps failing while the lease key is missing. The key is recreated first, because it is unknown which members are eligible.
given:
  node: pg1
  lease: {key: absent}
  service: {state: standby}
  outcomes: {PromoteService: {ok: false, failures: 4, ended: 0.1s ago}}
expect: {situation: promoting, rules: [recreate-key], commands: [FormGroup]}
