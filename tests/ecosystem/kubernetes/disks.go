// The check `disks`: a cleaner of logs, a disk that hangs and a kill hit a store with default flags, under load.
package main

import (
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"time"
)

func diskAccidents(t *test) {
	c, server := t.alone(options{})
	path := t.configMaps()
	t.part("a log clean-up, a hung disk and a kill lose nothing", func(p *part) {
		f, ended := p.follow(server.admin, path, lastName)
		writes := p.load(path, 8, 50, 0, server.admin)
		writes.goesOn(p, betweenKills)

		cleaned := p.cleanLogs(c.store.server.DataDir)
		writes.goesOn(p, betweenKills)

		p.hangSyncs(c.store, func() {
			p.await(time.Minute, "/readyz fails", func() bool { return p.readyz(c.store) != http.StatusOK })
			p.await(time.Minute, "a write fails", func() bool { return writes.unknown.Load() > 0 })
			// Reads go on meanwhile.
			p.listed(server.admin, path)
		})
		p.await(time.Minute, "/readyz passes again", func() bool { return p.readyz(c.store) == http.StatusOK })
		writes.goesOn(p, betweenKills)

		p.must(c.store.restart(p.ctx), "a restart of the store")
		writes.goesOn(p, betweenKills)

		want := writes.end(p)
		want[lastName] = versionOf(p.create(server.admin, path, valued(lastName, "")))
		list, _ := p.listed(server.admin, path)
		p.holds(maps.Equal(list, want), "%d objects, want %d", len(list), len(want))
		p.must(<-ended, "the watch")
		p.holds(maps.Equal(f.state, want), "the watch ends with %d objects, want %d", len(f.state), len(want))
		p.holds(server.alive(), "the apiserver has ended")
		p.sees("the cleaner found %d files; %d writes acknowledged, %d of unknown outcome",
			cleaned, writes.acks.Load(), writes.unknown.Load())
	})
}

// cleanLogs deletes the files *.log and the folders log and logs, and counts them.
func (p *part) cleanLogs(dir string) int {
	var logs []string
	p.must(filepath.WalkDir(dir, func(path string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		isLogFolder := entry.IsDir() && (entry.Name() == "log" || entry.Name() == "logs")
		if isLogFolder || strings.HasSuffix(path, ".log") {
			logs = append(logs, path)
		}
		return nil
	}), "the files of the store")

	for _, path := range logs {
		p.must(os.RemoveAll(path), "deleting %s", path)
	}
	return len(logs)
}

// hangSyncs holds each fsync of the store while meanwhile runs.
func (p *part) hangSyncs(s *store, meanwhile func()) {
	tracer := exec.CommandContext(p.ctx, "strace", "-f", "-qq", "-o", os.DevNull, "-p", strconv.Itoa(s.server.Pid()),
		"-e", "trace=fdatasync,fsync", "-e", "inject=fdatasync,fsync:delay_enter=600s")
	p.must(tracer.Start(), "strace")
	defer func() {
		_ = tracer.Process.Signal(syscall.SIGKILL)
		_ = tracer.Wait()
	}()
	meanwhile()
}

// readyz is the status of the store's probe.
func (p *part) readyz(s *store) int {
	answer, err := (&http.Client{Timeout: requestLimit}).Get(s.url + "/readyz")
	p.must(err, "/readyz")
	defer answer.Body.Close()
	return answer.StatusCode
}
