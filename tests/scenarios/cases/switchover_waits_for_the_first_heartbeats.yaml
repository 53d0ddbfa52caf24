about: A restarted leader has not seen its standbys' heartbeats yet. It refuses a pending switchover only when they stay away.
given: {node: pg1, connected_since: 0.5s ago, intents: [{kind: switchover, to: pg3}], members: {pg3: {heard: 60s ago}}}
expect: {commands: []}
then:
  - at: 0.1s
    given: {connected_since: 4s ago}
    expect: {rules: [finish-intent], commands: [{FinishIntent: {outcome: refused}}]}
