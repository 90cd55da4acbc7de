// This file compares the edges of the JSON gateway: odd and malformed bodies, paths, verbs, streams, origins and hosts.
package main

import (
	"context"
	"net/http"
	"strings"
)

// Names for calls of this file. Each server has its own words for a malformed request.
const (
	odd       = "odd request"
	malformed = "malformed request"
)

// Each row is a path below /v3/ and a body. "YQ==" is the key "a".
var oddRows = []string{
	`kv/put {"key":"YQ==","value":"MQ=="}`, `kv/put {"key":"Yg","value":"-_-_"}`, `kv/put {"key":"Yw==","value":null,"lease":null}`,
	`kv/range `, `kv/range {}`, `auth/status `, "auth/status  \n", "kv/range \n{ \"key\" :\t\"YQ==\"\r\n}\n",
	`kv/range {"\u006bey":"\u0059Q=="}`, `kv/range {"Key":"YQ=="}`, `kv/range {"key":"YR=="}`, `kv/range {"key":""}`,
	`kv/range {"key":"YQ=="} trailing`, `kv/range {"key":"YQ=="}{"key":"Yg=="}`, `kv/range?key=Yg== {"key":"YQ=="}`,
	`kv/range {"key":"YQ==","x":1,"x":{"y":[[],{}]}}`, `kv/txn {"success":[{}]}`, `kv/txn {"success":null,"compare":[]}`,
	`kv/txn {"success":[{"request_put":null,"requestRange":{"key":"YQ=="}}]}`, `kv/txn {"success":[{"request_txn":{}}]}`,
	`kv/txn {"compare":[{"key":"YQ==","target":"MOD","version":"0"}]}`,
	`lease/grant {"ID":9223372036854775807,"TTL":600}`, `lease/grant {"ID":"-5","TTL":"600"}`, `lease/grant {"ID":1,"TTL":600.0}`,
	`lease/grant {"ID":2,"TTL":9000000001}`, `lease/revoke {"id":1}`, `cluster/member/remove {"ID":18446744073709551615}`,
	`auth/role/add {"name":"\ud83d\ude00 <&> \" \\ \u0001 \u2028"}`, `auth/role/list {}`,
	`auth/user/add {"name":"long","password":"` + strings.Repeat("x", 73) + `"}`,
	`lock/unlock {}`, `election/leader {}`, `election/proclaim {"leader":{"lease":1}}`, `election/resign {"leader":{"lease":1}}`,
	`maintenance/downgrade {"action":9}`, `lease/keepalive {}`, `lease/keepalive `,
	`kv/put {"key":"Ymln","value":"` + strings.Repeat("QUJD", 500_000) + `"}`, `kv/deleterange {"key":"Ymln","prev_kv":true}`,
	`kv/put {"key":"Ymln","value":"` + strings.Repeat("QUJD", 540_000) + `"}`,
	`kv/txn ` + strings.Repeat(`{"success":[{"request_txn":`, 30) + "{}" + strings.Repeat("}]}", 30),
	`kv/nothing {}`, `kv {}`, `kv/range/ {}`, `KV/range {}`, `kv/rangestream {}`,
}

var malformedRows = []string{
	`kv/range {`, `kv/range }`, `kv/range []`, `kv/range 1`, `kv/range "a"`, `kv/range null`, `kv/range key=YQ==`, `kv/range {"key":"YQ==",}`,
	`kv/range {'key':'YQ=='}`, `kv/range {"key":"YQ==`, `kv/range {"key":"!"}`, `kv/range {"key":"Y"}`, `kv/range {"key":1}`,
	`kv/range {"key":["YQ=="]}`, `kv/range {"key":{}}`, "kv/range \xef\xbb\xbf{}", "auth/role/get {\"role\":\"\xff\"}",
	`auth/role/get {"role":"\ud83d"}`, `auth/role/get {"role":1}`, `kv/txn {"success":{}}`, `kv/txn {"success":[null]}`, `kv/txn {"success":[1]}`,
	`kv/txn {"success":[{"request_range":{"key":"YQ=="},"request_txn":{}}]}`, `kv/txn {"compare":[{"key":"YQ==","version":1,"lease":1}]}`,
	`cluster/member/remove {"ID":-1}`, `election/observe {`, `maintenance/snapshot [`, `kv/txn ` + strings.Repeat("[", 20_000),
}

// Fields of a range over all keys.
var (
	oddFields = []string{
		`"limit":2.0`, `"limit":2e0`, `"limit":"20e-1"`, `"limit":-0`, `"limit":"-1"`, `"sort_order":2`, `"sortOrder":"DESCEND"`,
		`"sort_order":"descend"`, `"sort_order":"2"`, `"sort_order":9`, `"sort_order":-1`, `"sort_order":null`, `"keys_only":false`,
	}
	malformedFields = []string{
		`"limit":1.5`, `"limit":""`, `"limit":" 1"`, `"limit":"0x1"`, `"limit":01`, `"limit":true`, `"limit":9223372036854775808`,
		`"limit":1e30`, `"limit":NaN`, `"keys_only":1`, `"keys_only":"true"`, `"sort_order":true`, `"sort_order":4294967296`,
		`"limit":1,"limit":2`, `"rangeEnd":"AA=="`,
	}
)

func post(name, row string) call {
	path, body, _ := strings.Cut(row, " ")
	return call{method: name, via: overHTTP, path: "/v3/" + path, body: body}
}

func withHeader(c call, name, value string) call {
	c.header = http.Header{name: {value}}
	return c
}

var plainRange = post(odd, `kv/range {"key":"YQ=="}`)

func gateway(t *tally) {
	withPair(t, "-only gateway", nil, func(p *pair) {
		p.bodies()
		p.streams(overHTTP)
		p.streams(overWebsocket)
		p.foreignOrigin()
	})
	withPair(t, "-only gateway", []string{"--cors=http://page.test:8080", "--host-whitelist=127.0.0.1,store.test"}, func(p *pair) {
		allowed := withHeader(plainRange, "Origin", "http://page.test:8080")
		p.compare(allowed)
		allowed.verb = "OPTIONS"
		p.compare(allowed)
		for _, host := range []string{"store.test", "store.test:1", "other.test"} {
			p.compare(withHeader(plainRange, "Host", host))
		}
		p.foreignOrigin()
	})
	withPair(t, "-only gateway", []string{"--enable-grpc-gateway=false"}, func(p *pair) { p.compare(plainRange) })
}

func (p *pair) bodies() {
	rows := func(rows, fields []string) []string {
		for _, field := range fields {
			rows = append(rows, `kv/range {"key":"AA==","range_end":"AA==",`+field+"}")
		}
		return rows
	}
	for _, row := range rows(oddRows, oddFields) {
		p.compare(post(odd, row))
	}
	for _, row := range rows(malformedRows, malformedFields) {
		c := post(malformed, row)
		p.expect(c, p.compare(c)[etcd]["status"], float64(http.StatusBadRequest))
	}
	for _, verb := range []string{"GET", "PUT", "DELETE", "OPTIONS"} {
		c := plainRange
		c.verb = verb
		p.compare(c)
	}
	// `curl -d` sends the first type.
	for _, kind := range []string{"application/x-www-form-urlencoded", "application/json; charset=utf-8", "text/plain", ""} {
		p.compare(withHeader(plainRange, "Content-Type", kind))
	}
	p.compare(call{method: odd, via: overHTTP, path: "/v3alpha/kv/range", body: "{}"})
}

// foreignOrigin checks that a page of another origin can neither write nor watch.
func (p *pair) foreignOrigin() {
	watch := post(odd, `watch {"create_request":{"key":"eA=="}}`)
	watch.via = overWebsocket
	for _, c := range []call{post(odd, `kv/put {"key":"eA=="}`), watch} {
		for _, origin := range []string{"http://other.test", "http://page.test:80", "http://page.test.other.test:8080", "null"} {
			if c = withHeader(c, "Origin", origin); !*twin {
				p.expect(c, p.sides[sternpost].send(c)["status"], float64(http.StatusForbidden))
			}
		}
	}
	p.compare(post(odd, `kv/range {"key":"eA=="}`))
}

// follow opens a stream on both servers. The result writes its arguments, then compares the next message.
func (p *pair) follow(ctx context.Context, via transport, row string) func(requests ...string) {
	c := post("stream", row)
	c.via = via
	streams := [2]webStream{p.sides[etcd].open(ctx, c), p.sides[sternpost].open(ctx, c)}
	context.AfterFunc(ctx, func() { _, _ = streams[etcd].close(), streams[sternpost].close() })
	return func(requests ...string) {
		for _, request := range requests {
			for _, stream := range streams {
				p.expect(c, stream.write(request), nil)
			}
		}
		p.judge(c, [2]object{streams[etcd].next(), streams[sternpost].next()})
	}
}

func (p *pair) streams(via transport) {
	ctx, cancel := context.WithTimeout(context.Background(), callLimit)
	defer cancel()
	watch := p.follow(ctx, via, `watch {"create_request":{"key":"dw==","range_end":"eA==","prev_kv":true}}`)
	watch()
	for _, row := range []string{
		`kv/put {"key":"dw==","value":"MQ==","lease":1}`, `kv/put {"key":"dw==","value":"` + strings.Repeat("QUJD", 50_000) + `"}`,
		`kv/txn {"success":[{"request_put":{"key":"dzE="}},{"request_put":{"key":"dzI="}}]}`, `kv/deleterange {"key":"dw==","range_end":"eA=="}`,
	} {
		p.compare(post(odd, row))
		watch()
	}
	if via == overWebsocket {
		watch(`{"progress_request":{}}`)
		watch(`{"create_request":{"key":"eQ==","watch_id":"7"}}`)
		watch(`{"create_request":{"key":"eQ==","watch_id":"7"}}`)
		watch(`{}`, `{"cancel_request":{"watch_id":7}}`)
		renew := p.follow(ctx, via, `lease/keepalive {"ID":1}`)
		renew()
		renew(`{"ID":99}`)
		return
	}
	renew := p.follow(ctx, via, "lease/keepalive {\"ID\":1}\n{\"ID\":99}{\"ID\":1}")
	for range 4 { // three answers and the end
		renew()
	}
	p.compare(post(odd, `election/campaign {"name":"ZQ==","lease":1,"value":"MQ=="}`))
	p.follow(ctx, via, `election/observe {"name":"ZQ=="}`)()
	p.compare(post(odd, `kv/compaction {"revision":4,"physical":true}`))
	compacted := p.follow(ctx, via, `watch {"create_request":{"key":"dw==","start_revision":2}}`)
	compacted()
	compacted()
}
