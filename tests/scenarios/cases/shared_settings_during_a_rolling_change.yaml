about: The leader's configuration was reloaded first. It keeps recording the old shared settings until as many members have the new ones.
given:
  node: pg1
  lease: {shared: the terms of before}
  members:
    pg1: {shared: [postgres/async/3 voters/64ce4a02, the terms of before]}
    pg2: {shared: [the terms of before]}
    pg3: {shared: [the terms of before]}
expect: {situation: leading, rules: [], commands: [], candidates: [pg2, pg3]}
then:
  - at: 0.1s
    given: {lease: {shared: ""}}
    expect: {situation: leading, rules: [renew], commands: [RenewLease], candidates: [pg2, pg3]}
