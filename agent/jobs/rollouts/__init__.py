"""The job behind `quorate rollout`."""
