# docs/start/quickstart.md. It has no TLS and no writer: its blocks show what each command prints.
# shellcheck shell=bash

block start
block kill
block undo
block status
block watch
refused sternpost health
