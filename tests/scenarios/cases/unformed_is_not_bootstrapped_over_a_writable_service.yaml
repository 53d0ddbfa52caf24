about: Every member has confirmed, but an operator has since started this service as a primary. It is stopped before the bootstrap.
given: {lease: none, service: {state: primary}, confirmations: {pg1: {position: [1, 5]}, pg2: {}, pg3: {position: none}}}
expect: {situation: stray_primary, rules: [stop-for-bootstrap], commands: [StopService]}
