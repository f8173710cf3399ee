package trail_test

import (
	"testing"

	"github.com/millrace-mq/millrace/internal/message/trail"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestCheckCountsHopsAndFindsTheReceiver(t *testing.T) {
	from := func(cluster, vhost any) amqp.Table { return amqp.Table{"cluster-name": cluster, "vhost": vhost} }
	with := func(value any) amqp.RawTable { return amqp.Table{"a": "b", trail.Header: value}.Raw() }
	for _, c := range []struct {
		name    string
		headers amqp.RawTable
		hops    int
		visited bool
	}{
		{"no headers", nil, 0, false},
		{"not an array", with("here"), 0, false},
		{"malformed table", with([]any{from("here", "/")})[:20], 0, false},
		{"another cluster", with([]any{from("there", "/")}), 1, false},
		{"another virtual host", with([]any{from("here", "other")}), 1, false},
		{"each in another entry", with([]any{from("here", "other"), from("there", "/")}), 2, false},
		{"visited first", with([]any{from("there", "/"), from("here", "/")}), 2, true},
		{"visited last", with([]any{from("here", "/"), from("there", "/")}), 2, true},
		{"entries of other types", with([]any{"here", from([]byte("here"), "/"), amqp.Table{}}), 3, false},
	} {
		var hops int
		var visited bool
		allocations := testing.AllocsPerRun(10, func() { hops, visited = trail.Check(c.headers, "here", "/") })
		if hops != c.hops || visited != c.visited {
			t.Errorf("%s: %d hops, visited %t; want %d, %t", c.name, hops, visited, c.hops, c.visited)
		}
		if allocations > 0 && c.name != "malformed table" {
			t.Errorf("%s: %v allocations", c.name, allocations)
		}
	}
}
