about: >-
  The state directory was lost. Any failsafe acknowledgement from before is binding for the full period, counted from this agent's start.
given: {lease: {moved: 9s ago}, votes: {pg2: down, pg3: down}, observation: {writable: false}, promise: {epoch: any, given: 2s ago}}
expect: {situation: expired, never: [TakeLease]}
