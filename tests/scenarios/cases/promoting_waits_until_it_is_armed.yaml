about: The watchdog has no deadline for this epoch yet. It must be armed before the promotion.
given: {node: pg1, service: {state: standby}, fences: {armed: {epoch: 6, deadline: in 2s}}}
expect: {situation: promoting, rules: [], commands: []}
