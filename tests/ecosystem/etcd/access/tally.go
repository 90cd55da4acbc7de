// This file counts comparisons and lists the outcomes that a run must have seen.
package main

import (
	"fmt"
	"slices"
	"sync"
)

// noticedFloor is the least number of falsified answers in a whole run.
const noticedFloor = 2000

type tally struct {
	mutex                   sync.Mutex
	passed, failed, noticed int64
	seen, differences       map[string]int
}

func (t *tally) add(counter *int64) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	*counter++
}

// fail prints the first failure of each kind and counts all.
func (t *tally) fail(kind, details string) {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.failed++
	if t.differences[kind]++; t.differences[kind] == 1 {
		fmt.Printf("FAILED: %s\n  %s\n", kind, details)
	}
}

// see notes an outcome and returns how often it has occurred.
func (t *tally) see(outcome string) int {
	t.mutex.Lock()
	defer t.mutex.Unlock()
	t.seen[outcome]++
	return t.seen[outcome]
}

const (
	noName      = "etcdserver: user name is empty"
	badToken    = "etcdserver: invalid auth token"
	oldToken    = "etcdserver: revision of auth store is old"
	denied      = "etcdserver: permission denied"
	loginFailed = "etcdserver: authentication failed, invalid user ID or password"
)

var requiredErrors = []string{
	noName, badToken, oldToken, denied, loginFailed,
	"etcdserver: root user does not exist", "etcdserver: root user does not have root role",
	"etcdserver: user name already exists", "etcdserver: user name not found",
	"etcdserver: role name already exists", "etcdserver: role name not found", "etcdserver: role name is empty",
	"etcdserver: permission not given", "etcdserver: role is not granted to the user",
	"etcdserver: permission is not granted to the role", "etcdserver: authentication is not enabled",
	"etcdserver: invalid auth management", "etcdserver: member not found", "etcdserver: given member URLs are invalid",
	"etcdserver: can only promote a learner member", "etcdserver: bad leader transferee",
	"etcdserver: re-configuration failed due to not enough started members",
	"etcdserver: wrong downgrade target version format", "etcdserver: invalid downgrade target version",
	"election: no leader", "election: not leader", `"leader" field must be provided`,
}

// byPermission are the calls that a user other than root must have been both allowed and denied.
var byPermission = []string{
	"Range", "RangeStream", "Put", "DeleteRange", "Txn", "Watch", "LeaseRevoke", "LeaseKeepAlive", "LeaseTimeToLive",
	"LeaseLeases", "UserGet", "RoleGet", "Lock", "Unlock", "Campaign", "Proclaim", "Leader", "Resign",
}

// missing lists the required outcomes that have not occurred. The calls come from etcd's descriptors.
func (t *tally) missing() []string {
	required := append([]string{"restart", "Watch websocket ok", "LeaseKeepAlive websocket ok"}, requiredErrors...)
	for name, m := range methods {
		for _, via := range []transport{overGRPC, overHTTP} {
			if via == overHTTP && len(m.paths) == 0 {
				continue
			}
			if !slices.Contains([]string{"MemberAdd", "MemberRemove", "MemberPromote"}, name) {
				required = append(required, fmt.Sprint(name, " ", via, " ok"))
			}
		}
		required = append(required, name+" by nobody", name+" by a user", name+" by an invalid token")
	}
	for _, name := range byPermission {
		required = append(required, name+" by a user: ", name+" by a user: "+denied)
	}
	if t.noticed < noticedFloor {
		required = append(required, fmt.Sprint(noticedFloor, " falsified answers"))
	}
	return slices.DeleteFunc(required, func(outcome string) bool { return t.seen[outcome] > 0 })
}
