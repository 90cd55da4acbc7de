// Links with faults: members call each other through relays, which hold back what a network would drop.
package main

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// The payload of a packet that just passes a tunnel.
	segmentBytes = 1400
	// Linux's shortest wait before it sends a lost packet again.
	retransmissionTimeout = 200 * time.Millisecond
)

// packet is the result of one read of a relay, as the link of one member sees it.
type packet struct {
	bytes []byte
	sent  time.Time
	// The packet travels towards the member.
	isInbound bool
	// The peer has opened the connection.
	peerHasCalled bool
	// The member at the other end; nil if it is unknown.
	peer func() *member
}

// linkFault says when a packet arrives. TCP delivers in order, so a late packet also holds back all that follow it.
type linkFault func(packet) time.Time

func slow(delay time.Duration) linkFault {
	return func(p packet) time.Time { return p.sent.Add(delay) }
}

// dropping lets a connection go silent in one direction at its first such packet, because each retransmission is dropped too.
func dropping(isDropped func(packet) bool) linkFault {
	return func(p packet) time.Time {
		if isDropped(p) {
			return p.sent.Add(hung)
		}
		return p.sent
	}
}

var (
	cut        = slow(hung)
	smallMTU   = dropping(func(p packet) bool { return len(p.bytes) > segmentBytes })
	deaf       = dropping(func(p packet) bool { return p.isInbound })
	uncallable = dropping(func(p packet) bool { return p.peerHasCalled })
	// etcd's followers send proposals and the answers to heartbeats over one connection, which this leaves open.
	smallMTUOutbound = dropping(func(p packet) bool { return !p.isInbound && len(p.bytes) > segmentBytes })
)

// lossy drops that share of the segments. The sender repeats each, and doubles its wait with every loss.
func lossy(share float64) linkFault {
	return func(p packet) time.Time {
		var longest time.Duration
		for offset := 0; offset < len(p.bytes); offset += segmentBytes {
			var delay time.Duration
			for wait := retransmissionTimeout; rand.Float64() < share; wait *= 2 {
				delay += wait
			}
			longest = max(longest, delay)
		}
		return p.sent.Add(longest)
	}
}

// narrow limits each connection.
func narrow(bytesPerSecond int) linkFault {
	return func(p packet) time.Time {
		return time.Now().Add(second * time.Duration(len(p.bytes)) / time.Duration(bytesPerSecond))
	}
}

// link connects one member with all others.
type link struct{ fault atomic.Pointer[linkFault] }

// pass returns when the packet arrives, or when the link is healed.
func (l *link) pass(ctx context.Context, p packet) {
	fault := l.fault.Load()
	if fault == nil {
		return
	}
	arrival := (*fault)(p)
	for ctx.Err() == nil && l.fault.Load() == fault && time.Now().Before(arrival) {
		time.Sleep(min(time.Until(arrival), 20*time.Millisecond))
	}
}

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

		// The search is expensive, so it waits until a fault needs it.
		caller := sync.OnceValue(func() *member { return callerOf(in, members) })
		hold := func(p packet, receiver net.Conn) {
			for _, m := range members {
				if m.link.fault.Load() == nil || (m != callee && m != caller()) {
					continue
				}
				p.peerHasCalled = m == callee
				p.isInbound = p.peerHasCalled == (receiver == out)
				p.peer = func() *member {
					if m == callee {
						return caller()
					}
					return callee
				}
				m.link.pass(ctx, p)
			}
		}
		go forward(in, out, hold)
		go forward(out, in, hold)
	}
}

func forward(from, to net.Conn, hold func(p packet, receiver net.Conn)) {
	packets := make(chan packet, 4096)
	go func() {
		defer to.Close()
		for p := range packets {
			hold(p, to)
			// The reader of that connection meets the error too.
			_, _ = to.Write(p.bytes)
		}
	}()

	defer close(packets)
	buffer := make([]byte, 16<<10)
	for {
		n, err := from.Read(buffer)
		packets <- packet{bytes: append([]byte(nil), buffer[:n]...), sent: time.Now()}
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
