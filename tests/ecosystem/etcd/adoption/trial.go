// One run of a check: its scratch directory, its processes, and its verdict.
package main

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"time"
)

// patience bounds every wait for a condition.
const patience = 3 * time.Minute

type trial struct {
	ctx       context.Context
	dir       string
	sternpost string
	processes []*process
	notes     []string
}

// failure ends a check through a panic.
type failure string

// attempt runs a check and prints its verdict, with the ends of all logs if it fails.
func attempt(s story, sternpost string) (passed bool) {
	began := time.Now()
	ctx, cancel := context.WithCancel(context.Background())
	t := &trial{ctx: ctx, dir: orExit(os.MkdirTemp("", "adoption-")), sternpost: sternpost}
	defer func() {
		cancel()
		report := fmt.Sprintf("ok    %s (%s)\n", s.name, strings.Join(append(t.notes, time.Since(began).Round(time.Second).String()), "; "))
		why := recover()
		if why != nil {
			report = fmt.Sprintf("FAIL  %s: %v\n", s.name, why)
		}
		for _, p := range t.processes {
			p.stop(syscall.SIGKILL)
			if why != nil {
				report += fmt.Sprintf("--- %s\n%s\n", p.name, p.tail())
			}
		}
		fmt.Print(report)
		passed = why == nil && os.RemoveAll(t.dir) == nil
		_ = os.RemoveAll(t.dir)
	}()
	s.run(t)
	return
}

func (t *trial) holds(condition bool, format string, values ...any) {
	if !condition {
		panic(failure(fmt.Sprintf(format, values...)))
	}
}

// must ends the check at an error.
func must[T any](value T, err error) T {
	check(err)
	return value
}

func check(err error) {
	if err != nil {
		panic(failure(err.Error()))
	}
}

// note adds a figure to the verdict.
func (t *trial) note(format string, values ...any) {
	t.notes = append(t.notes, fmt.Sprintf(format, values...))
}

// await tries until there is no error. Each try has a deadline of its own.
func (t *trial) await(what string, try func(context.Context) error) {
	for deadline := time.Now().Add(patience); ; time.Sleep(20 * time.Millisecond) {
		ctx, cancel := context.WithTimeout(t.ctx, 20*time.Second)
		err := try(ctx)
		cancel()
		if err == nil {
			return
		}
		t.holds(time.Now().Before(deadline), "%s: %v", what, err)
	}
}

func (t *trial) until(what string, condition func() bool) {
	t.await(what, func(context.Context) error {
		if condition() {
			return nil
		}
		return fmt.Errorf("not within %v", patience)
	})
}

// command runs a program to its successful end, and returns all that it printed.
func (t *trial) command(program string, args ...string) string {
	said, err := exec.CommandContext(t.ctx, program, args...).CombinedOutput()
	t.holds(err == nil, "%s %v: %v: %s", program, args, err, said)
	return string(said)
}

// process is a server that was started.
type process struct {
	name    string
	logPath string
	cmd     *exec.Cmd
	ended   chan struct{}
}

func (t *trial) start(name, program string, args ...string) *process {
	p := &process{name: name, cmd: exec.Command(program, args...), ended: make(chan struct{})}
	p.logPath = filepath.Join(t.dir, fmt.Sprintf("%d.log", len(t.processes)))
	log := must(os.Create(p.logPath))
	defer log.Close()
	p.cmd.Stdout, p.cmd.Stderr = log, log
	// A killed judge leaves no server behind. The group includes a server below strace.
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL, Setpgid: true}
	check(p.cmd.Start())
	go func() {
		_ = p.cmd.Wait()
		close(p.ended)
	}()
	t.processes = append(t.processes, p)
	return p
}

func (p *process) hasEnded() bool {
	select {
	case <-p.ended:
		return true
	default:
		return false
	}
}

// stop sends a signal and waits for the end. As under a kubelet, a kill follows after 30 seconds.
func (p *process) stop(signal syscall.Signal) {
	if p.hasEnded() {
		return
	}
	_ = syscall.Kill(-p.cmd.Process.Pid, signal)
	select {
	case <-p.ended:
	case <-time.After(30 * time.Second):
		p.stop(syscall.SIGKILL)
	}
}

func (p *process) log() string {
	text, _ := os.ReadFile(p.logPath)
	return string(text)
}

func (p *process) tail() string {
	text := p.log()
	return text[max(0, len(text)-1500):]
}

func (t *trial) awaitLine(p *process, text string) {
	t.until(p.name+" logs "+text, func() bool { return p.hasEnded() || strings.Contains(p.log(), text) })
	t.holds(strings.Contains(p.log(), text), "%s ended without %q", p.name, text)
}

// awaitRefusal expects a process to fail with this text.
func (t *trial) awaitRefusal(p *process, text string) {
	t.until(p.name+" ends", p.hasEnded)
	t.holds(!p.cmd.ProcessState.Success() && strings.Contains(p.log(), text), "%s did not refuse with %q", p.name, text)
}
