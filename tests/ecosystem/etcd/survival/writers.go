// Writers, which show whether the sound members serve during a fault, and that no acknowledged write is lost.
package main

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
)

const (
	writtenPrefix = "/written/"
	writeInterval = second
	// Longer than the servers' own timeout.
	writeTimeout = 10 * second
	// The time in which a sound quorum must serve again. etcd needs a quarter of it; the rest is for elections that fail.
	outageLimit = 60 * second
)

// The size of a Kubernetes object, and of several packets.
var writtenValue = strings.Repeat("v", 4000)

type putter func(ctx context.Context, key, value string) error

// writer puts a new key at each interval, without waiting for its earlier puts.
type writer struct {
	kind    string
	members []*member
	put     putter
	puts    atomic.Int64
	// Why a step of the event has found it lost.
	loss error

	mutex sync.Mutex
	// The keys of the acknowledged puts, and when the latest of these puts began.
	acknowledged []string
	latest       time.Time
}

// openWriters uses clients of their own, because a put logs in again, and would help a watch or lease on the same client.
func (c *cluster) openWriters() error {
	places := c.singlePlaces()
	if len(c.members) > 1 {
		places = append(places, place{name: "all endpoints", members: c.members})
	}
	for _, p := range places {
		client, err := c.connect("app", 0, p.members...)
		if err != nil {
			return err
		}
		c.addWriter("a writer at "+p.name, p.members, func(ctx context.Context, key, value string) error {
			_, err := client.Put(ctx, key, value)
			return err
		})
	}

	if len(c.members) == 1 || c.access != open {
		return nil
	}
	var err error
	if c.grpcio, err = startGrpcio(c.ctx); err == nil {
		c.addGrpcioWriters("Python's gRPC", leader)
	}
	return err
}

// addGrpcioWriters adds one writer for each policy. They have all endpoints, and list that member first.
func (c *cluster) addGrpcioWriters(name string, first int) {
	members := slices.Concat(c.members[first:], c.members[:first])
	for _, policy := range grpcioPolicies {
		kind := name + " with " + policy
		c.addWriter(kind, members, c.grpcio.channel(kind, policy, members))
	}
}

func (c *cluster) addWriter(kind string, members []*member, put putter) {
	w := &writer{kind: kind, members: members, put: put}
	c.writers = append(c.writers, w)
	go func() {
		for ; c.ctx.Err() == nil; time.Sleep(writeInterval) {
			go w.write(c.ctx)
		}
	}()
}

func (w *writer) write(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, writeTimeout)
	defer cancel()
	key := fmt.Sprintf("%s%s/%d", writtenPrefix, w.kind, w.puts.Add(1))
	begun := time.Now()
	if err := w.put(ctx, key, writtenValue); err != nil {
		return err
	}

	w.mutex.Lock()
	defer w.mutex.Unlock()
	w.acknowledged = append(w.acknowledged, key)
	if begun.After(w.latest) {
		w.latest = begun
	}
	return nil
}

// progress returns the keys of the acknowledged puts, and when the latest of these puts began.
func (w *writer) progress() ([]string, time.Time) {
	w.mutex.Lock()
	defer w.mutex.Unlock()
	return slices.Clone(w.acknowledged), w.latest
}

// awaitPut waits for the acknowledgement of a put that began after that moment.
func (w *writer) awaitPut(ctx context.Context, after time.Time) bool {
	for ; ctx.Err() == nil; time.Sleep(second / 20) {
		if _, latest := w.progress(); latest.After(after) {
			return true
		}
	}
	return false
}

// writersAt returns the writers whose only member has one of these roles.
func (c *cluster) writersAt(roles []int) []*writer {
	var found []*writer
	for _, w := range c.writers {
		if len(w.members) == 1 && slices.Contains(roles, slices.Index(c.members, w.members[0])) {
			found = append(found, w)
		}
	}
	return found
}

// served lets the faults last until the writers at these members get a put through.
func served(roles ...int) action {
	return func(c *cluster) error {
		begun := time.Now()
		ctx, cancel := context.WithTimeout(c.ctx, outageLimit)
		defer cancel()

		writers := c.writersAt(roles)
		return inParallel(len(writers), func(i int) error {
			if w := writers[i]; w.loss == nil && !w.awaitPut(ctx, begun) {
				w.loss = fmt.Errorf("%w: no put has succeeded for %.0f s", errOutage, outageLimit.Seconds())
			}
			return nil
		})
	}
}

// noPutFails tries the writers at these members, and those with all endpoints, for that long.
func noPutFails(length time.Duration, roles ...int) action {
	return func(c *cluster) error {
		writers := c.writersAt(roles)
		for _, w := range c.writers {
			if len(w.members) > 1 {
				writers = append(writers, w)
			}
		}

		end := time.Now().Add(length)
		return inParallel(len(writers), func(i int) error {
			var puts int
			var failures []error
			for ; puts == 0 || time.Now().Before(end); time.Sleep(second / 10) {
				puts++
				if err := writers[i].write(c.ctx); err != nil {
					failures = append(failures, err)
				}
			}
			if len(failures) > 0 {
				writers[i].loss = fmt.Errorf("%d of %d puts failed: %w", len(failures), puts, failures[0])
			}
			return nil
		})
	}
}

// A writer survives if it was served where the event demands it, and writes again afterwards.
func (w *writer) check(ctx context.Context) error {
	for w.loss == nil {
		err := w.write(ctx)
		if err == nil {
			return nil
		}
		if ctx.Err() != nil {
			return fmt.Errorf("no put after the event: %w", err)
		}
		time.Sleep(second / 10)
	}
	return w.loss
}

// checkWrites expects every acknowledged put at every member.
func (c *cluster) checkWrites(context.Context) error {
	var acknowledged []string
	for _, w := range c.writers {
		keys, _ := w.progress()
		acknowledged = append(acknowledged, keys...)
	}
	if len(acknowledged) == 0 {
		return errors.New("no put was acknowledged")
	}

	for role, m := range c.members {
		stored := map[string]bool{}
		err := c.retry(func(ctx context.Context) error {
			found, err := m.admin.Get(ctx, writtenPrefix, clientv3.WithPrefix(), clientv3.WithKeysOnly())
			if err != nil {
				return err
			}
			for _, kv := range found.Kvs {
				stored[string(kv.Key)] = true
			}
			return nil
		})
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(acknowledged, func(key string) bool { return !stored[key] }); i >= 0 {
			return fmt.Errorf("%w: %s lacks %q", errViolation, roleNames[role], acknowledged[i])
		}
	}
	return nil
}
