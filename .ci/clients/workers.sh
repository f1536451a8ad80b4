# shellcheck shell=bash
# The part `workers` of .ci/smoke.
# Tests: rest faults faults-exactly-once migration migration-exactly-once, each also with the suffix -on-kafka

workers_part() { e2e_part workers "$@"; }
