package coretest

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// PutHost returns the change that creates a virtual host.
func PutHost(name string) access.PutVHost { return access.PutVHost{VHost: access.VHost{Name: name}} }

// Tell describes everything that is known, without the salted hashes.
func Tell(s *access.State) string {
	var lines []string
	for c := range s.Changes() {
		t := access.Encode(c)
		delete(t, "password_hash")
		lines = append(lines, fmt.Sprint(t))
	}
	return strings.Join(lines, "\n")
}

// ManyQueues is definitions of so many durable queues, each bound once.
func ManyQueues(queues int) string {
	var q, x strings.Builder
	for i := range queues {
		fmt.Fprintf(&q, `,{"name":"idle.%d","vhost":"/","durable":true,"auto_delete":false,"arguments":{}}`, i)
		fmt.Fprintf(&x, `,{"source":"x","vhost":"/","destination":"idle.%d","destination_type":"queue","routing_key":"key.%d","arguments":{}}`, i, i)
	}
	return `{"exchanges":[{"name":"x","vhost":"/","type":"topic","durable":true,"auto_delete":false,"internal":false,"arguments":{}}],"queues":[` +
		q.String()[1:] + `],"bindings":[` + x.String()[1:] + `]}`
}

// ErrorOf returns the error of a call with two results.
func ErrorOf[T any](_ T, err error) error { return err }

// ParseDefinitions parses a definitions file that must be valid.
func ParseDefinitions(t testing.TB, text string) *definitions.Definitions {
	t.Helper()
	d, err := definitions.Parse("d.json", []byte(text))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// Define applies definitions after others, which may be nil.
func (f *Fixture) Define(text string, previous *definitions.Definitions) *definitions.Definitions {
	f.Helper()
	d := ParseDefinitions(f, text)
	if err := f.Broker.ApplyDefinitions(d, previous); err != nil {
		f.Fatal(err)
	}
	return d
}

// OperationsAfter returns the operations of the topology records after an LSN.
func (f *Fixture) OperationsAfter(lsn segment.LSN) (ops []string) {
	f.Helper()
	err := f.EachRecord(func(r segment.Record, _ []segment.QueueID) {
		if r.Kind() == segment.KindTopology && r.LSN() > lsn {
			_, op, _ := state.DecodeRecord(r.Payload())
			ops = append(ops, op)
		}
	})
	Want(f, "reading the log", err, nil)
	return ops
}

// Host returns the default virtual host.
func (f *Fixture) Host() *broker.VHost { return f.Broker.VHost("/") }

// Policy sets a policy named after its pattern.
func (f *Fixture) Policy(pattern string, definition amqp.Table) {
	f.Helper()
	f.SetPolicy(policy.Policy{Name: pattern, Pattern: pattern, Definition: definition})
}

// OperatorPolicy sets an operator policy that is named after its pattern.
func (f *Fixture) OperatorPolicy(pattern string, definition amqp.Table) {
	f.Helper()
	f.SetPolicy(policy.Policy{Name: pattern, Pattern: pattern, Definition: definition, Operator: true})
}

// SetPolicy sets a policy in the default virtual host.
func (f *Fixture) SetPolicy(p policy.Policy) {
	f.Helper()
	if err := f.Host().SetPolicy(p); err != nil {
		f.Fatalf("policy %q: %v", p.Name, err)
	}
}

// DropPolicy deletes a policy of the default virtual host.
func (f *Fixture) DropPolicy(name string, operator bool) {
	f.Helper()
	if err := f.Host().DeletePolicy(name, operator); err != nil {
		f.Fatalf("policy %q: %v", name, err)
	}
}

// AwaitReady waits until the queue has so many ready messages.
func (c *Client) AwaitReady(name string, n int) {
	c.F.Helper()
	got := c.Ready(name)
	for deadline := time.Now().Add(Patience); got != n && time.Now().Before(deadline); got = c.Ready(name) {
	}
	Want(c.F, "ready in "+name, got, n)
}

// SendAged publishes persistent messages that entered so long ago.
func (c *Client) SendAged(name string, age time.Duration, p amqp.Properties, bodies ...string) {
	c.F.Helper()
	for _, body := range bodies {
		m := Publication("", name, p, body)
		m.Time -= age.Milliseconds()
		if _, err := c.Ch.Publish(m); err != nil {
			c.F.Fatal(err)
		}
	}
	c.MustFlush()
}
