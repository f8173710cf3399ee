package events_test

import (
	"bytes"
	"log/slog"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/events"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// newPublisher makes a publisher whose events an exchange hears that passes them on to nobody.
func newPublisher(t *testing.T) (p *events.Publisher, h *state.Host, log *bytes.Buffer) {
	t.Helper()
	s := state.New(state.Config{Now: func() int64 { return 1 }})
	s.ApplyHost(access.PutVHost{VHost: access.VHost{ID: 1, Name: "/"}})
	h = s.Hosts()[0]
	bind(t, h)
	log = &bytes.Buffer{}
	p = events.New(events.Config{State: s, Now: func() int64 { return 1 }, Logger: slog.New(slog.NewTextHandler(log, nil))})
	return p, h, log
}

var heard = router.Binding{Source: router.EventExchange, Destination: "amq.fanout", DestinationKind: router.ToExchange, Key: "#"}

func bind(t *testing.T, h *state.Host) {
	t.Helper()
	if _, err := h.Topology.Router.Bind(heard); err != nil {
		t.Fatal(err)
	}
	h.Count()
}

func TestEventsThatDoNotFitAreDroppedAndCounted(t *testing.T) {
	p, _, log := newPublisher(t)
	for range 10_003 { // nobody publishes them
		p.Tell(events.Event{Key: "queue.created", Headers: amqp.Table{}})
	}
	if got := p.Dropped(); got != 3 {
		t.Errorf("%d events dropped, want 3", got)
	}
	for range 2 {
		p.Publish()
	}
	if got := strings.Count(log.String(), "messages=3"); got != 1 {
		t.Errorf("the log tells of it %d times, want once:\n%s", got, log)
	}
	p.Tell(events.Event{Key: "queue.created", Headers: amqp.Table{}})
	if got := p.Dropped(); got != 3 {
		t.Errorf("%d events dropped when there was room again, want 3", got)
	}
}

func TestWaitingEventsAreBoundedInBytes(t *testing.T) {
	p, _, _ := newPublisher(t)
	large := amqp.Table{"a": []any{strings.Repeat("x", 1<<20)}}
	for round := range uint64(2) {
		for range 15 {
			p.Tell(events.Event{Key: "consumer.created", Headers: amqp.Table{"arguments": large}})
		}
		p.Tell(events.Event{Key: "alarm.set", Headers: amqp.Table{}, Vital: true})
		if got, want := p.Dropped(), 3*(round+1); got != want {
			t.Errorf("%d events dropped, want %d", got, want)
		}
		p.Publish()
	}
}

func TestEventsAreMadeOnlyWhileSomebodyIsBound(t *testing.T) {
	p, h, _ := newPublisher(t)
	changes := []*state.Change{{Op: schema.DeclareExchange}}
	if !p.Heard() || p.Changing(h, changes) == nil {
		t.Error("nobody seems to be bound")
	}
	if _, err := state.RouterOf(h).Unbind(heard); err != nil {
		t.Fatal(err)
	}
	h.Count()
	if p.Heard() || p.Changing(h, changes) != nil {
		t.Error("events are made for nobody")
	}
	if got := testing.AllocsPerRun(100, func() { p.Changing(h, changes).Done() }); got != 0 {
		t.Errorf("%v allocations for an event that nobody hears", got)
	}
}
