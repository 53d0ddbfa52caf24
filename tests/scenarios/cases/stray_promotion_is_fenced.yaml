about: Another node took the lease while this one was promoting. The service is fenced before it becomes writable.
given: {service: {upstream: none}, in_flight: [PromoteService]}
expect: {situation: stray_primary, rules: [fence-without-lease], commands: [FenceService]}
