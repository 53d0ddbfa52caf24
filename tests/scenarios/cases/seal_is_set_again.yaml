about: A primary without its seal would be writable after any restart, so the seal is set again.
given: {node: pg1, service: {sealed: false}, fences: {standing: [watchdog]}}
expect: {situation: leading, rules: [seal], commands: [SealService]}
