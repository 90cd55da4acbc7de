// Readers, which show whether members serve linearizable reads during a fault that stops the writes.
package main

import (
	"context"
	"fmt"
	"time"
)

// Longer than an election, and shorter than the abstention of a leader that has resigned.
const readTimeout = 3 * second

// noReadFails reads at these members for that long. A reader survives if all its reads are answered.
func noReadFails(length time.Duration, roles ...int) action {
	return func(c *cluster) error {
		end := time.Now().Add(length)
		readers := make([]openClient, len(roles))
		err := inParallel(len(roles), func(i int) error {
			loss := c.readUntil(end, c.members[roles[i]])
			readers[i] = openClient{"a reader at " + roleNames[roles[i]], func(context.Context) error { return loss }}
			return nil
		})
		c.readers = append(c.readers, readers...)
		return err
	}
}

func (c *cluster) readUntil(end time.Time, m *member) error {
	var reads int
	var failures []error
	for ; reads == 0 || time.Now().Before(end); time.Sleep(second / 4) {
		reads++
		ctx, cancel := context.WithTimeout(c.ctx, readTimeout)
		if _, err := m.admin.Get(ctx, watchedKey); err != nil {
			failures = append(failures, err)
		}
		cancel()
	}

	if len(failures) > 0 {
		return fmt.Errorf("%d of %d reads failed: %w", len(failures), reads, failures[0])
	}
	return nil
}
