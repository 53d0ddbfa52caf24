about: An agent that is still starting does not confirm, so the first lease is not written until it can be renewed in time.
given: {lease: none, service: {state: standby}, agent_starting: true}
expect: {situation: unformed, commands: []}
then:
  - at: 0.5s
    given: {agent_starting: false}
    expect: {situation: unformed, rules: [confirm-bootstrap], commands: [{GiveWord: {epoch: 0}}]}
