// A relay that holds the store's answers back, as a busy apiserver is late with its watches.
package main

import (
	"context"
	"io"
	"net"
	"time"
)

// lag is how long the relay holds each piece of an answer.
const lag = 100 * time.Millisecond

// lagging returns the address of a relay to a store. It serves until ctx ends.
func lagging(ctx context.Context, store string) (string, error) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		return "", err
	}
	context.AfterFunc(ctx, func() { listener.Close() })
	go func() {
		for {
			near, err := listener.Accept()
			if err != nil {
				return
			}
			go relayLate(near, store)
		}
	}()
	return listener.Addr().String(), nil
}

func relayLate(near net.Conn, store string) {
	defer near.Close()
	far, err := net.Dial("tcp", store)
	if err != nil {
		return
	}
	go func() {
		defer far.Close()
		_, _ = io.Copy(far, near)
	}()
	for piece := make([]byte, 1<<16); err == nil; {
		var n int
		if n, err = far.Read(piece); err == nil {
			time.Sleep(lag)
			_, err = near.Write(piece[:n])
		}
	}
}
