// Workers drive a pair of servers each. What one asks follows from its seed and its share, never from time or another worker.
package main

import (
	"context"
	"errors"
	"math/rand"
	"sync"
)

// failure is the first difference of a run, with all steps since the servers were empty.
type failure struct {
	seed    uint64
	history []Step
	found   *Difference
}

type worker struct {
	seed      uint64
	random    *rand.Rand
	sequences int // drawn so far
	counts    *Counts
}

// crew is all workers of a run.
type crew []*worker

func seeded(seed uint64) *rand.Rand { return rand.New(rand.NewSource(int64(seed))) }

func newCrew(seed uint64, size int) (c crew) {
	for i := range uint64(size) {
		own := seed + i*1_000_003
		c = append(c, &worker{seed: own, random: seeded(own), counts: newCounts()})
	}
	return c
}

func (c crew) counts() *Counts {
	total := newCounts()
	for _, w := range c {
		total.add(w.counts)
	}
	return total
}

// compare makes so many more requests, in equal shares. The first failure ends all workers.
func (c crew) compare(ctx context.Context, requests int64) (first *failure, broken error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	share := (requests-1)/int64(len(c)) + 1
	var group sync.WaitGroup
	var once sync.Once
	for _, w := range c {
		group.Go(func() {
			if failed, err := w.work(ctx, share); failed != nil || err != nil {
				once.Do(func() {
					first = failed
					broken = err
				})
				cancel()
			}
		})
	}
	group.Wait()
	return first, broken
}

// work drives one pair after the other until its share is made.
func (w *worker) work(ctx context.Context, share int64) (*failure, error) {
	goal := w.counts.requests.Load() + share
	for !w.reached(goal) {
		history, err := w.drive(ctx, goal)
		var difference *Difference
		if errors.As(err, &difference) {
			return &failure{w.seed, history, difference}, nil
		}
		if err != nil {
			return nil, err
		}
	}
	return nil, nil
}

func (w *worker) reached(goal int64) bool { return w.counts.requests.Load() >= goal }

// drive runs sequences on empty servers, and returns the steps that it took.
func (w *worker) drive(ctx context.Context, goal int64) (history []Step, err error) {
	var falsifier *Falsifier
	if *falsify {
		one := falsifications[w.random.Intn(len(falsifications))]
		falsifier = &Falsifier{kind: one.name, pass: w.random.Intn(5)}
	}
	pair, err := newPair(ctx, w.counts, falsifier)
	if err != nil {
		return nil, err
	}
	defer pair.close()
	for i := 0; i < perServers && !w.reached(goal); i++ {
		g := newGenerator(w.random, len(history)*2)
		g.chosen = i == perServers-1
		for _, step := range g.sequence(sequenceLength, w.sequences) {
			if w.reached(goal) {
				break
			}
			history = append(history, step)
			if err := pair.run(ctx, step); err != nil {
				return history, err
			}
		}
		w.sequences++
		if err := pair.sync(ctx); err != nil {
			return history, err
		}
	}
	return history, nil
}
