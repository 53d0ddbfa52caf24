about: The service is being started, and its processes appear one after another. That is not a crash.
given: {node: pg1, service: {state: crashed, since: 0s ago}, in_flight: [StartService]}
expect: {situation: crashed, rules: [service-busy], commands: []}
