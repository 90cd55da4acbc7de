// A client of another make: Python's gRPC, in a process that grpcio_puts.py runs.
package main

import (
	"context"
	_ "embed"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/protobuf/proto"
)

//go:embed grpcio_puts.py
var grpcioScript string

// gRPC's two policies for a channel with several addresses.
var grpcioPolicies = []string{"pick_first", "round_robin"}

type grpcioRequest struct {
	ID        int      `json:"id"`
	Channel   string   `json:"channel"`
	Policy    string   `json:"policy"`
	Endpoints []string `json:"endpoints"`
	Put       []byte   `json:"put"`
	Timeout   float64  `json:"timeout_s"`
}

type grpcioAnswer struct {
	ID    int    `json:"id"`
	Error string `json:"error"`
}

type grpcio struct {
	mutex    sync.Mutex
	requests *json.Encoder
	// By the id of the request.
	answers []chan grpcioAnswer
}

// startGrpcio returns once the library is loaded. The process lives as long as the context.
func startGrpcio(ctx context.Context) (*grpcio, error) {
	process := exec.CommandContext(ctx, "python3", "-c", grpcioScript)
	process.Stderr = os.Stderr
	input, inputErr := process.StdinPipe()
	output, outputErr := process.StdoutPipe()
	if err := errors.Join(inputErr, outputErr, process.Start()); err != nil {
		return nil, err
	}

	answers := json.NewDecoder(output)
	if err := answers.Decode(new(string)); err != nil {
		return nil, fmt.Errorf("Python's gRPC, which tests/ecosystem/etcd/run installs: %w", errors.Join(err, process.Wait()))
	}

	g := &grpcio{requests: json.NewEncoder(input)}
	go func() {
		for answer := (grpcioAnswer{}); answers.Decode(&answer) == nil; {
			g.mutex.Lock()
			g.answers[answer.ID] <- answer
			g.mutex.Unlock()
		}
		_ = process.Wait()
	}()
	return g, nil
}

// channel returns the put of a channel with that name, which connects at its first use.
func (g *grpcio) channel(name, policy string, members []*member) putter {
	return func(ctx context.Context, key, value string) error {
		put, err := proto.Marshal(&pb.PutRequest{Key: []byte(key), Value: []byte(value)})
		if err != nil {
			return err
		}

		answered := make(chan grpcioAnswer, 1)
		g.mutex.Lock()
		err = g.requests.Encode(grpcioRequest{len(g.answers), name, policy, endpoints(members), put, writeTimeout.Seconds()})
		g.answers = append(g.answers, answered)
		g.mutex.Unlock()
		if err != nil {
			return err
		}

		select {
		case answer := <-answered:
			if answer.Error != "" {
				return errors.New(answer.Error)
			}
			return nil
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}
