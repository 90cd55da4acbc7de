// Violations that the judge itself commits, to prove that its checks notice them.
package main

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"sternpost/tests/ecosystem/etcd/servers"
)

// falsification breaks one guarantee behind the backs of the clients.
type falsification struct {
	guarantee string
	commit    action
}

// By the value of -falsify.
var falsifications = map[string]falsification{
	"expiry": {noEarlyExpiry, revokeLease},
	"lock":   {oneHolder, deleteLockKey},
	"write":  {noLostWrite, deleteWrites},
}

// prove expects the violation of that guarantee.
func (f falsification) prove(name string) verdict {
	t := trial{event{name: "the proof of -falsify " + name, happen: f.commit, course: writersOnly}, setup{members: 1, access: open}}
	result, err := t.run(servers.Sternpost)
	switch {
	case err != nil:
		return verdict{trial: t, failed: outcome{"the run": err}}
	case !errors.Is(result[f.guarantee], errViolation):
		return verdict{trial: t, failed: outcome{f.guarantee: fmt.Errorf("the violation was not noticed: %v", result[f.guarantee])}}
	default:
		return verdict{trial: t, passed: 1}
	}
}

func revokeLease(c *cluster) error {
	h := c.holders.lasting
	_, err := c.members[leader].admin.Revoke(c.ctx, h.lease)
	return errors.Join(err, c.awaitRival(&h.expired))
}

// deleteLockKey leaves the lease alone, so only the check of the locks can notice it.
func deleteLockKey(c *cluster) error {
	h := c.holders.lasting
	_, err := c.members[leader].admin.Delete(c.ctx, h.lockKey)
	return errors.Join(err, c.awaitRival(&h.replaced))
}

func (c *cluster) awaitRival(moment *atomic.Pointer[time.Time]) error {
	ctx, cancel := context.WithTimeout(c.ctx, outageLimit)
	defer cancel()
	return awaitNote(ctx, moment, "the rival has not seen the falsification")
}

func deleteWrites(c *cluster) error {
	if err := served(leader)(c); err != nil {
		return err
	}
	_, err := c.members[leader].admin.Delete(c.ctx, writtenPrefix, clientv3.WithPrefix())
	return err
}
