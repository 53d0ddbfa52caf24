about: >-
  The group prefers its member with the highest priority. The leader steps down once that member has been eligible for `preempt_after`
  without interruption.
given:
  node: pg1
  group: {preempt_after: 0.5s, members: {pg1: {priority: 90}, pg2: {priority: 100}}}
expect: {situation: leading, commands: []}
then:
  - at: 0.4s
    expect: {situation: leading, commands: []}
  - at: 0.6s
    expect: {rules: [step-down-for-better-member], commands: [StopService]}
