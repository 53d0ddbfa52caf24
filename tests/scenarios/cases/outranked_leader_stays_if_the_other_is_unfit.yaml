about: The member with the higher priority would not work as the leader, so it does not preempt this one.
given:
  node: pg1
  group: {preempt_after: 0.5s, members: {pg1: {priority: 90}, pg2: {priority: 100}}}
  members: {pg2: {preconditions: {unfit: pg2}}}
expect: {situation: leading, commands: []}
then:
  - at: 0.6s
    expect: {situation: leading, commands: []}
