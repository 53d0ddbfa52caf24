about: A service that accepts writes without a lease is fenced, repeatedly until the fence succeeds.
given: {service: {state: primary}, outcomes: {FenceService: {ok: false, failures: 3, ended: 0s ago}}}
expect: {situation: stray_primary, rules: [fence-without-lease], commands: [FenceService]}
