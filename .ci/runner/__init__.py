"""The program behind `.ci/run`."""
