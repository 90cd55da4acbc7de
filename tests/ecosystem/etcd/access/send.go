// This file sends one call to one server, over gRPC, HTTP or a websocket, and returns the answer as a tree of JSON values.
package main

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/gorilla/websocket"
	"google.golang.org/genproto/googleapis/api/annotations"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3election/v3electionpb"
	"go.etcd.io/etcd/server/v3/etcdserver/api/v3lock/v3lockpb"

	"sternpost/tests/ecosystem/etcd/servers"
)

const callLimit = 20 * time.Second

// ownID stands for the server's member id in requests and answers.
const ownID = "7777777777777777777"

type object = map[string]any

type transport string

const (
	overGRPC      transport = "gRPC"
	overHTTP      transport = "HTTP"
	overWebsocket transport = "websocket"
)

type method struct {
	protoreflect.MethodDescriptor
	paths []string
}

// methods holds every call of etcd's API by its short name.
var methods = func() map[string]method {
	all := map[string]method{}
	for _, message := range []proto.Message{&pb.PutRequest{}, &v3lockpb.LockRequest{}, &v3electionpb.LeaderKey{}} {
		services := message.ProtoReflect().Descriptor().ParentFile().Services()
		for i := range services.Len() {
			for j := range services.Get(i).Methods().Len() {
				m := method{MethodDescriptor: services.Get(i).Methods().Get(j)}
				if rule := proto.GetExtension(m.Options(), annotations.E_Http).(*annotations.HttpRule); rule != nil {
					m.paths = []string{rule.GetPost()}
					for _, more := range rule.AdditionalBindings {
						m.paths = append(m.paths, more.GetPost())
					}
				}
				all[string(m.Name())] = m
			}
		}
	}
	return all
}()

// call is one request. The body is JSON for every transport.
type call struct {
	method string
	via    transport
	body   string
	who    *credential // nil sends no token
	bearer bool        // the token follows "Bearer " in "authorization"

	// Of HTTP alone.
	verb, path string
	header     http.Header
}

func (c call) String() string {
	text := fmt.Sprintf("%s %s %s%s %.900s", c.via, c.method, c.verb, c.path, c.body)
	if c.header != nil {
		text += fmt.Sprint(" ", c.header)
	}
	if c.who != nil {
		text += fmt.Sprintf(" as %q (revoked: %v, Bearer: %v)", c.who.user, c.who.revoked, c.bearer)
	}
	return text
}

// side is one server with its connections.
type side struct {
	*servers.Server
	index           int
	conn            *grpc.ClientConn
	web             *http.Client
	member, cluster string
}

// send returns the answer under "body", of a stream the first message. HTTP adds "status" and "type".
func (s *side) send(c call) object {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	c.body = strings.ReplaceAll(c.body, ownID, s.member)
	if c.via == overGRPC {
		body := s.sendGRPC(ctx, c)
		if ctx.Err() != nil {
			return broken(ctx.Err())
		}
		return object{"body": body}
	}
	stream := s.open(ctx, c)
	defer stream.close()
	return stream.next()
}

func (s *side) token(c call) string {
	if c.bearer {
		return "Bearer " + c.who.tokens[s.index]
	}
	return c.who.tokens[s.index]
}

func (s *side) sendGRPC(ctx context.Context, c call) any {
	m := methods[c.method]
	request, reply := dynamicpb.NewMessage(m.Input()), dynamicpb.NewMessage(m.Output())
	must(0, protojson.Unmarshal([]byte(c.body), request))
	if c.who != nil {
		ctx = metadata.AppendToOutgoingContext(ctx, map[bool]string{false: "token", true: "authorization"}[c.bearer], s.token(c))
	}
	kind := &grpc.StreamDesc{ServerStreams: m.IsStreamingServer(), ClientStreams: m.IsStreamingClient()}
	stream, err := s.conn.NewStream(ctx, kind, fmt.Sprintf("/%s/%s", m.Parent().FullName(), m.Name()))
	if err == nil {
		_ = stream.SendMsg(request) // RecvMsg reports the reason
		err = stream.RecvMsg(reply)
	}
	// Each server cuts a RangeStream into its own pieces.
	for c.method == "RangeStream" && err == nil {
		piece := dynamicpb.NewMessage(m.Output())
		if err = stream.RecvMsg(piece); err == io.EOF {
			err = nil
			break
		}
		proto.Merge(reply, piece)
	}
	if err != nil {
		return object{"code": float64(status.Code(err)), "message": status.Convert(err).Message()}
	}
	return parse(must(protojson.MarshalOptions{UseProtoNames: true}.Marshal(reply)))
}

// webStream is an open answer of the gateway. Only a websocket can write.
type webStream struct {
	next  func() object
	write func(text string) error
	close func() error
}

// broken is the answer of a failed transport. It equals no other answer.
func broken(err error) object { return object{"broken": err.Error()} }

func brokenStream(err error) webStream {
	return webStream{func() object { return broken(err) }, func(string) error { return err }, func() error { return nil }}
}

func (s *side) open(ctx context.Context, c call) webStream {
	if c.via == overWebsocket {
		return s.openWebsocket(ctx, c)
	}
	request := must(http.NewRequestWithContext(ctx, cmp.Or(c.verb, "POST"), "http://"+s.Endpoint+c.path, strings.NewReader(c.body)))
	request.Header.Set("Content-Type", "application/json")
	for name, values := range c.header {
		request.Header[name] = values
	}
	request.Host = c.header.Get("Host")
	if c.who != nil {
		request.Header.Set("Authorization", s.token(c))
	}
	response, err := s.web.Do(request)
	if err != nil {
		return brokenStream(err)
	}
	lines := bufio.NewReader(response.Body)
	return webStream{close: response.Body.Close, next: func() object {
		line, err := lines.ReadBytes('\n')
		if err != nil && err != io.EOF {
			return broken(err)
		}
		answer := object{"status": float64(response.StatusCode)}
		// Plain texts are for people; their words are not compared.
		if json.Valid(line) {
			answer["type"], answer["body"] = response.Header.Get("Content-Type"), parse(line)
		}
		if c.header.Get("Origin") != "" {
			for _, name := range []string{"Origin", "Methods", "Headers"} {
				answer[name] = response.Header.Get("Access-Control-Allow-" + name)
			}
		}
		return answer
	}}
}

func (s *side) openWebsocket(ctx context.Context, c call) webStream {
	var dialer websocket.Dialer
	if c.who != nil {
		dialer.Subprotocols = []string{"Bearer", c.who.tokens[s.index]}
	}
	conn, response, err := dialer.DialContext(ctx, "ws://"+s.Endpoint+c.path, c.header)
	if err != nil {
		stream := brokenStream(err)
		if response != nil {
			stream.next = func() object { return object{"status": float64(response.StatusCode)} }
		}
		return stream
	}
	_ = conn.SetReadDeadline(time.Now().Add(callLimit))
	write := func(text string) error { return conn.WriteMessage(websocket.TextMessage, []byte(text)) }
	_ = write(c.body) // the next read reports a failure
	return webStream{write: write, close: conn.Close, next: func() object {
		kind, text, err := conn.ReadMessage()
		if err != nil {
			return broken(err)
		}
		return object{"frame": float64(kind), "protocol": conn.Subprotocol(), "body": parse(text)}
	}}
}

func parse(text []byte) (tree any) {
	if json.Unmarshal(text, &tree) != nil {
		return string(text)
	}
	return tree
}

func show(tree any) string { return string(must(json.Marshal(tree))) }

// at returns the value at a path of names, or the zero value.
func at[T any](tree any, path ...string) T {
	for _, name := range path {
		fields, _ := tree.(object)
		tree = fields[name]
	}
	value, _ := tree.(T)
	return value
}

// refusal is the text of an answer's error, on every transport, or empty.
func refusal(answer object) string {
	text := cmp.Or(at[string](answer, "body", "message"), at[string](answer, "body", "error", "message"),
		at[string](answer, "body", "cancel_reason"), at[string](answer, "body", "result", "cancel_reason"), at[string](answer, "broken"))
	if _, description, found := strings.Cut(text, " desc = "); found {
		return description
	}
	return text
}
