about: >-
  The synchronous standby is slow. Commits wait for it at every poll, but it replies between any two polls, so it stays in the sync set. An
  agent that was itself delayed draws no conclusion from an old poll.
given:
  node: pg1
  group: {durability: sync}
  service: {replicas: [{name: pg2, sync: true, heard: 0.2s ago}]}
expect: {situation: leading, rules: [], commands: []}
then:
  - at: 2s
    given: {held_lease: {sent: 0.1s ago}, service: {replicas: [{name: pg2, sync: true, heard: 0.9s ago}]}}
    expect: {situation: leading, rules: [], commands: []}
  - at: 4s
    given: {last_read_at: 0.1s ago, held_lease: {sent: 0.1s ago}, service: {replicas: [{name: pg2, sync: true, heard: 0.9s ago}]}}
    expect: {situation: leading, rules: [], commands: []}
  - at: 8s
    given: {last_read_at: 0.1s ago, held_lease: {sent: 0.1s ago}, service: {seen: 3.5s ago, replicas: [{name: pg2, sync: true, heard: 4s ago}]}}
    expect: {situation: leading, rules: [], commands: []}
