about: The cooldown applies to the leader too. Otherwise two unusable members would pass the lease back and forth.
given:
  node: pg1
  lease: {forced_epochs: [6]}
  forced: {6: 30s ago}
  votes: {pg2: down, pg3: down}
expect: {situation: force_held, rules: [], commands: []}
then:
  - at: 30.1s
    expect: {situation: called_unusable, rules: [step-down-voted-down], commands: [StopService]}
