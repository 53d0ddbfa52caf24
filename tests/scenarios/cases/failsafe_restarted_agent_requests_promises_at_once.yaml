about: >-
  An agent restarts while Consul is unreachable. It knows its lease from its disk and from the watchdog's deadline. It requests failsafe
  acknowledgements at once, and does not renew until it has read the lease.
given:
  node: pg1
  group: {failsafe: true}
  lease: {key: absent}
  highest_epoch: 7
  last_read_at: never
  members: {pg2: none, pg3: none}
  held_lease: {sent: unknown, index: 0, adopted_deadline: in 1.2s}
  fences: {armed: {epoch: 7, deadline: in 1.2s}}
expect: {situation: leading, rules: [extend-in-failsafe], commands: [AskPromises]}
then:
  - at: 0.1s
    given:
      held_lease: {promised: 0.1s ago, asked: 0.1s ago}
      fences: {armed: {epoch: 7, deadline: in 4.9s}}
    expect: {situation: failsafe, rules: [], commands: []}
