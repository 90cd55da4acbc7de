// Links that are slow or cut: members call each other through relays.
package main

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"
)

// relay passes the calls of all members on to one of them, which listens at that address.
func relay(ctx context.Context, listener net.Listener, address string, callee *member, members []*member) {
	context.AfterFunc(ctx, func() { _ = listener.Close() })
	for {
		in, err := listener.Accept()
		if err != nil {
			return
		}
		out, err := net.Dial("tcp", address)
		if err != nil {
			_ = in.Close()
			continue
		}

		caller := sync.OnceValue(func() *member { return callerOf(in, members) })
		hold := func(since time.Time) {
			for _, m := range members {
				if m.link.length.Load() > 0 && (m == callee || m == caller()) {
					m.link.wait(ctx, since)
				}
			}
		}
		go forward(in, out, hold)
		go forward(out, in, hold)
	}
}

func forward(from, to net.Conn, hold func(time.Time)) {
	type packet struct {
		bytes []byte
		sent  time.Time
	}
	packets := make(chan packet, 4096)
	go func() {
		defer to.Close()
		for p := range packets {
			hold(p.sent)
			// The reader of that connection meets the error too.
			_, _ = to.Write(p.bytes)
		}
	}()

	defer close(packets)
	buffer := make([]byte, 16<<10)
	for {
		n, err := from.Read(buffer)
		packets <- packet{append([]byte(nil), buffer[:n]...), time.Now()}
		if err != nil {
			return
		}
	}
}

// callerOf finds the process that has the other end of a connection; nil if that is closed.
func callerOf(connection net.Conn, members []*member) *member {
	ends := fmt.Sprintf(":%04X 0100007F:%04X ", connection.RemoteAddr().(*net.TCPAddr).Port, connection.LocalAddr().(*net.TCPAddr).Port)
	table, _ := os.ReadFile("/proc/net/tcp")
	for row := range strings.Lines(string(table)) {
		if !strings.Contains(row, ends) {
			continue
		}
		socket := "socket:[" + strings.Fields(row)[9] + "]"
		for _, m := range members {
			descriptors, _ := filepath.Glob(fmt.Sprintf("/proc/%d/fd/*", m.Pid()))
			for _, descriptor := range descriptors {
				if target, _ := os.Readlink(descriptor); target == socket {
					return m
				}
			}
		}
	}
	return nil
}
