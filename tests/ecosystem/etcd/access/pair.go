// This file runs both servers and judges their answers to one call.
package main

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"sync"

	"sternpost/tests/ecosystem/etcd/servers"
)

const (
	etcd = iota
	sternpost
)

// provenPerOutcome answers of each call, transport and outcome are falsified.
const provenPerOutcome = 3

// credential is one login on both servers.
type credential struct {
	user   string // empty for a token that no server issued
	tokens [2]string
	// revoked is set when the user, the password or authentication itself has gone since the login.
	revoked bool
}

type pair struct {
	*tally
	name  string // the flags that run this part again
	sides [2]*side
	calls int
}

// withPair starts both servers with the same flags and runs a part on them.
func withPair(t *tally, name string, flags []string, run func(p *pair)) {
	p := &pair{tally: t, name: name, sides: [2]*side{{index: etcd}, {index: sternpost}}}
	dirs := [2]string{must(servers.Scratch()), must(servers.Scratch())}
	err := p.both(func(s *side) (err error) {
		kind := servers.Sternpost
		if s.index == etcd || *twin {
			kind = servers.Etcd
		}
		if s.Server, err = servers.Start(context.Background(), kind, dirs[s.index], append([]string{"--bcrypt-cost=4"}, flags...)...); err == nil {
			s.connect()
			header := at[object](s.send(call{method: "Status", via: overGRPC, body: "{}"}), "body", "header")
			s.member, s.cluster = at[string](header, "member_id"), at[string](header, "cluster_id")
			err = s.AwaitStorageVersion(context.Background())
		}
		return err
	})
	if err != nil {
		t.fail("start of "+name, err.Error())
	} else {
		run(p)
	}
	for i, s := range p.sides {
		if s.conn != nil {
			_ = s.conn.Close()
			if s.Kill() != nil {
				t.fail(fmt.Sprint(s.Kind, " ended during ", name), s.LogTail())
			}
		}
		_ = os.RemoveAll(dirs[i])
	}
}

func (s *side) connect() {
	s.conn, s.web = must(s.Dial()), &http.Client{Transport: &http.Transport{}}
}

func (p *pair) both(run func(s *side) error) error {
	var group sync.WaitGroup
	var errs [2]error
	for i, s := range p.sides {
		group.Go(func() { errs[i] = run(s) })
	}
	group.Wait()
	return errors.Join(errs[:]...)
}

// restart stops etcd in order: after a kill, etcd replays logins and so revives simple tokens.
func (p *pair) restart(kill bool) error {
	return p.both(func(s *side) error {
		_ = s.conn.Close()
		s.web.CloseIdleConnections()
		end := s.Stop
		if kill && s.Kind == servers.Sternpost {
			end = s.Kill
		}
		defer s.connect()
		return errors.Join(end(), s.Run(context.Background()))
	})
}

func (p *pair) ask(c call) (answers [2]object) {
	_ = p.both(func(s *side) error {
		answers[s.index] = s.send(c)
		// Whether bytes remain after the first part of a snapshot depends on the size of the file.
		delete(at[object](answers[s.index], "body"), "remaining_bytes")
		delete(at[object](answers[s.index], "body", "result"), "remaining_bytes")
		return nil
	})
	return answers
}

// judge compares two answers.
func (p *pair) judge(c call, answers [2]object) {
	if p.calls++; *falsify && p.calls == 5 {
		wrong := falsified(c, "", answers[sternpost])
		answers[sternpost] = wrong[*seed%uint64(len(wrong))].(object)
	}
	if *verbose {
		fmt.Printf("%d: %v\n    %.600s\n", p.calls, c, show(answers[etcd]))
	}
	text := refusal(answers[etcd])
	if field := p.difference(c, answers); field != "" {
		kind := fmt.Sprintf("%s: %s (%q, %q)", c.method, field, text, refusal(answers[sternpost]))
		if _, known := methods[c.method]; !known {
			kind += fmt.Sprint(" ", p.calls)
		}
		p.fail(kind, fmt.Sprintf("call %d of %s: %v\n  etcd:      %.900s\n  sternpost: %.900s",
			p.calls, p.name, c, show(answers[etcd]), show(answers[sternpost])))
		return
	}
	p.add(&p.passed)
	p.see(text)
	outcome := " ok"
	if text != "" {
		outcome = " refused"
	}
	if p.see(fmt.Sprint(c.method, " ", c.via, outcome)) <= provenPerOutcome {
		p.prove(c, answers)
	}
}

func (p *pair) compare(c call) [2]object {
	answers := p.ask(c)
	p.judge(c, answers)
	return answers
}

// expect checks one value that no comparison gives.
func (p *pair) expect(c call, got, want any) {
	if got != want {
		p.fail(fmt.Sprintf("%s: got %#v, want %#v", c.method, got, want), fmt.Sprintf("after call %d of %s: %v", p.calls, p.name, c))
	} else {
		p.add(&p.passed)
	}
}

// deliberately checks an answer of Sternpost that docs/reference/etcd-compatibility.md describes.
func (p *pair) deliberately(c call, got, want any) {
	if !*twin {
		p.expect(c, got, want)
	}
}

// succeed compares a gRPC call that must not be refused.
func (p *pair) succeed(who *credential, method string, request object) [2]object {
	c := call{method: method, via: overGRPC, body: show(request), who: who}
	answers := p.compare(c)
	p.expect(c, refusal(answers[etcd]), "")
	return answers
}

func issued(user string, answers [2]object) *credential {
	return &credential{user: user, tokens: [2]string{at[string](answers[etcd], "body", "token"), at[string](answers[sternpost], "body", "token")}}
}
