about: The leader does not vote in its own epoch. It releases the lease instead.
given: {node: pg1, held_lease: {sent: 4s ago}, lease: {moved: 4s ago}, in_flight: [RenewLease], observation: {node: pg3, writable: false}}
expect: {situation: leading, rules: [lease-busy], commands: []}
