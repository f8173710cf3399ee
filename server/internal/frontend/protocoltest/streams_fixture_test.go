package protocoltest_test

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

const events = "events"

// streamSite is a server with the stream events.
type streamSite struct {
	*rig.Server
	t *testing.T
}

func startStreams(t *testing.T, arguments map[string]string) *streamSite {
	t.Helper()
	t.Parallel()
	s := &streamSite{rig.Start(t, rig.Options{Config: server.Config{RetainBytes: 1 << 30, MaxMessageSize: 512 << 10}}), t}
	s.dial().Must(wire.Create, events, arguments)
	return s
}

func (s *streamSite) address() string { return s.StreamAddrs(false)[0].String() }

func (s *streamSite) dial() *streamtest.Client { return streamtest.Dial(s.t, s.address(), "/") }

func (s *streamSite) publisher(reference string) *streamtest.Client {
	c := s.dial()
	c.Must(wire.DeclarePublisher, uint8(0), reference, events)
	return c
}

func (s *streamSite) amqp() *brokertest.Client {
	c := (&brokertest.Broker{URL: "amqp://guest:guest@" + s.AMQP}).Connect(s.t)
	c.ConfirmMode()
	c.Prefetch(30_000)
	return c
}

// inEveryLife calls check now, after a restart, and after one without the index.
func (s *streamSite) inEveryLife(check func()) {
	s.t.Helper()
	check()
	s.Server = s.Restart(s.t)
	check()
	if err := errors.Join(s.Shutdown(), os.RemoveAll(filepath.Join(s.Server.Config.Data, "index"))); err != nil {
		s.t.Fatal(err)
	}
	s.Server = s.Restart(s.t)
	check()
}

// want checks the stream's messages from an offset to its end, in two protocols.
func (s *streamSite) want(from int, bodies ...string) {
	s.t.Helper()
	got, offsets := s.dial().Read(events, uint64(from), len(bodies), nil)
	if !slices.Equal(got, bodies) || offsets[len(got)-1] != uint64(from+len(got)-1) {
		s.t.Fatalf("from %d: got %.300s at %.100s, want %.300s", from, fmt.Sprint(got), fmt.Sprint(offsets), fmt.Sprint(bodies))
	}
	c := s.amqp()
	defer c.Disconnect()
	for i, d := range c.NewConsumer(events, brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": int64(from)}}).WantBodies(bodies...) {
		equal(s.t, "offset over AMQP", d.Headers["x-stream-offset"], any(int64(from+i)))
	}
	equal(s.t, "the next offset", s.resolve(wire.StartNext), from+len(bodies))
}

func (s *streamSite) resolve(kind uint16) int {
	return int(s.dial().Must(wire.ResolveOffset, events, wire.Start{Kind: kind}).Start().Value)
}

func equal[T any](t *testing.T, what string, got, want T) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("%s: got %v, want %v", what, got, want)
	}
}
