about: >-
  The watchdog has died, and the kernel fence enforces the deadline. The primary keeps running while more than half of the ttl is left,
  unless the watchdog was restarted within the last minute.
given:
  node: pg1
  fences: {standing: [seal, kernel], watchdog_alive: false}
expect: {situation: leading, commands: []}
then:
  - at: 0.1s
    given: {fences: {watchdog_restarted: 30s ago}}
    expect: {situation: unfenced, rules: [step-down-unfenced]}
  - at: 0.2s
    given: {fences: {watchdog_restarted: 70s ago}}
    expect: {situation: leading, commands: []}
  - at: 0.3s
    given: {fences: {watchdog_restarted: none, armed: {epoch: 7, deadline: 1s}}}
    expect: {situation: unfenced, rules: [step-down-unfenced]}
