about: The elected member's service still has an upstream. Before the promotion, it permanently stops streaming from the older epoch.
given: {node: pg1, service: {state: standby, upstream: pg3, receiving: true}}
expect: {situation: promoting, rules: [stop-receiving], commands: [{StopReceiving: {epoch: 7}}]}
then:
  - at: 0.1s
    given: {service: {upstream: none, receiving: false}}
    expect:
      situation: promoting
      rules: [promote]
      commands: [{PromoteService: {epoch: 7, sync_names: null, known_promotions: [[7, pg1, 3, 2, 3000]]}}]
