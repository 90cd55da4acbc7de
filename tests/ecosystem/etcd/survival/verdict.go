// The verdict on one trial: which losses fail it, and which etcd excuses.
package main

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"sternpost/tests/ecosystem/etcd/servers"
)

// The guarantees. An outcome lists them beside the kinds of clients.
const (
	noEarlyExpiry = "no early expiry"
	oneHolder     = "one holder of each lock"
	noLostWrite   = "no lost write"
)

var (
	// errViolation fails a trial whatever etcd does.
	errViolation = errors.New("a violation")
	// errOutage is too long for chance, so it fails a trial without having to recur.
	errOutage = errors.New("an outage")
)

// outcome has each kind of client, and why it was lost; nil if it has survived.
type outcome map[string]error

type verdict struct {
	trial  trial
	took   time.Duration
	passed int
	failed outcome
	// Losses that count neither as passed nor as failed: etcd has them too, or they did not recur.
	excused, sporadic outcome
}

// judge runs the trial on Sternpost, and repeats it only as long as that can change the verdict.
func (t trial) judge(rounds int) verdict {
	v := verdict{trial: t, failed: outcome{}, excused: outcome{}, sporadic: outcome{}}
	result, err := t.run(servers.Sternpost)
	if err != nil {
		v.failed["the run"] = err
		return v
	}

	lost := outcome{}
	for kind, why := range result {
		if why == nil {
			v.passed++
		} else {
			lost[kind] = why
		}
	}
	lost.move(v.failed, errViolation)

	for round := 1; round <= rounds && len(lost) > 0; round++ {
		v.excuse(lost, round)
	}
	lost.move(v.failed, errOutage)

	for round := 2; round <= rounds && len(lost) > 0 && len(v.failed) == 0 && t.course != fixed; round++ {
		v.repeat(lost, round)
	}
	for kind, why := range lost {
		v.failed[kind] = fmt.Errorf("it survives only on etcd: %w", why)
	}
	return v
}

// excuse runs the trial on etcd, and takes out of lost what etcd loses too.
func (v *verdict) excuse(lost outcome, round int) {
	control, err := v.trial.run(servers.Etcd)
	if err != nil {
		v.failed["the run on etcd"] = err
		return
	}

	for kind, why := range lost {
		if control[kind] != nil {
			v.excused[kind] = fmt.Errorf("%w; on etcd in round %d: %w", why, round, control[kind])
			delete(lost, kind)
		}
	}
}

// repeat runs the trial on Sternpost again, and takes out of lost what survives this time.
func (v *verdict) repeat(lost outcome, round int) {
	again, err := v.trial.run(servers.Sternpost)
	if err != nil {
		v.failed["the run"] = err
		return
	}

	for kind, why := range lost {
		if again[kind] == nil {
			v.sporadic[kind] = fmt.Errorf("%w; it survives in round %d", why, round)
			delete(lost, kind)
		}
	}
	again.move(v.failed, errViolation)
}

// move transfers the losses that have this cause.
func (o outcome) move(to outcome, cause error) {
	for kind, why := range o {
		if errors.Is(why, cause) {
			to[kind] = why
			delete(o, kind)
		}
	}
}

func (v verdict) report(verbose bool) string {
	var text strings.Builder
	list := func(label string, losses outcome) {
		for _, kind := range slices.Sorted(maps.Keys(losses)) {
			fmt.Fprintf(&text, "%s %s: %s: %v\n", label, v.trial, kind, losses[kind])
		}
	}

	fmt.Fprintf(&text, "%s: %d passed, %d excused, %d sporadic, %d failed in %.0f s\n",
		v.trial, v.passed, len(v.excused), len(v.sporadic), len(v.failed), v.took.Seconds())
	if verbose {
		list("excused", v.excused)
	}
	list("sporadic", v.sporadic)
	list("FAILED", v.failed)
	return text.String()
}
