about: Only one service command runs at a time. Only a fence may preempt it.
given: {service: {state: down}, in_flight: [StartService]}
expect: {situation: rejoining, rules: [service-busy], commands: []}
