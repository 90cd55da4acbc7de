// This file chooses a transport for a request, and one of the legal ways to write the request in JSON.
package main

import (
	"encoding/base64"
	"encoding/json"
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

func (g *program) dress(c call, request object) call {
	m := methods[c.method]
	c.via, c.body, c.bearer = overGRPC, show(request), g.one(5)
	if len(m.paths) == 0 || g.one(2) {
		return c
	}
	c.via, c.path, c.body = overHTTP, pick(g, m.paths...), show(g.spell(m.Input(), request))
	if m.IsStreamingClient() && g.one(2) {
		c.via = overWebsocket
	}
	if g.one(5) {
		c.path = strings.Replace(c.path, "/v3/", "/v3beta/", 1)
	}
	return c
}

func (g *program) spell(message protoreflect.MessageDescriptor, request object) object {
	spelled := object{}
	for i := range message.Fields().Len() {
		field := message.Fields().Get(i)
		name := pick(g, string(field.Name()), field.JSONName())
		if value, set := request[string(field.Name())]; set {
			spelled[name] = g.spellValue(field, value)
		} else if g.one(10) {
			spelled[name] = nil
		}
	}
	if g.one(10) {
		spelled["unknown"] = pick[any](g, nil, 1.5, "x", []any{object{"key": true}})
	}
	return spelled
}

func (g *program) spellValue(field protoreflect.FieldDescriptor, value any) any {
	switch value := value.(type) {
	case []any:
		list := []any{}
		for _, element := range value {
			list = append(list, g.spellValue(field, element))
		}
		return list
	case object:
		return g.spell(field.Message(), value)
	case []byte:
		return pick(g, base64.StdEncoding, base64.RawStdEncoding, base64.URLEncoding, base64.RawURLEncoding).EncodeToString(value)
	}
	switch text := fmt.Sprint(value); field.Kind() {
	case protoreflect.Int64Kind, protoreflect.Uint64Kind:
		return pick[any](g, text, json.Number(text))
	case protoreflect.EnumKind:
		return pick[any](g, text, field.Enum().Values().ByName(protoreflect.Name(text)).Number())
	}
	return value
}
