package protocoltest_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/amqp010test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/wire/amqp010"
	"github.com/millrace-mq/millrace/internal/wire/amqp1"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server"
	"github.com/millrace-mq/millrace/server/rig"
)

var numbered, bodies = streamtest.Numbered, streamtest.Bodies

func TestAMessageHasOneOffsetInEveryProtocol(t *testing.T) {
	s := startStreams(t, nil)
	p := s.publisher("")
	p.Publish(numbered(0, 9000)...) // several bundles
	s.amqp().SendConfirmed("", events, brokertest.Persistent("m9000"))
	large := strings.Repeat("x", 100<<10)
	p.Publish(append(numbered(9001, 9003), streamtest.Entry(0, streamtest.Data(large)), streamtest.Entry(0, []byte("not AMQP")))...)
	s.inEveryLife(func() {
		for _, from := range []int{0, 8777, 9000, 9002} {
			s.want(from, append(bodies(from, 9003), large, "not AMQP")...)
		}
		s.amqp().WantReady(events, 9005)
	})
}

func TestRepeatedIDsAreConfirmedAndNotStored(t *testing.T) {
	s := startStreams(t, nil)
	s.publisher("a").Publish(slices.Concat(numbered(0, 3), numbered(1, 5), numbered(2, 3))...)
	end := 5
	s.inEveryLife(func() {
		p := s.publisher("a")
		equal(t, "sequence", p.Must(wire.QuerySequence, "a", events).Uint64(), uint64(end-1))
		p.Publish(numbered(0, 2)...)
		end += 2
		p.Publish(numbered(0, end)...)
		s.want(0, bodies(0, end)...)
	})
}

// The confirms of the large frames bypass the connection's buffers.
func TestLargeAndSmallRunsOfConfirmsArriveInOrder(t *testing.T) {
	s := startStreams(t, nil)
	p, end := s.publisher("a"), 0
	for _, n := range []int{3, 25_000, 3, 25_000, 25_000, 3} {
		p.Publish(numbered(end, end+n)...)
		end += n
	}
	equal(t, "sequence", p.Must(wire.QuerySequence, "a", events).Uint64(), uint64(end-1))
}

func TestRacingPublishersOfOneNameStoreEachIDOnce(t *testing.T) {
	s := startStreams(t, nil)
	const total = 420
	var all sync.WaitGroup
	for size := 3; size <= 7; size++ {
		p := s.publisher("a")
		all.Go(func() {
			for some := range slices.Chunk(numbered(0, total), size) {
				if err := streamtest.Publish(p.Conn, some...); err != nil {
					t.Error(err)
				}
			}
		})
	}
	all.Wait()
	s.want(0, bodies(0, total)...)
}

func TestRetentionCountsMessagesAndKeepsSequences(t *testing.T) {
	s := startStreams(t, map[string]string{"max-length-bytes": "2000", "stream-max-segment-size-bytes": "1000"})
	s.publisher("early").Publish(numbered(0, 100)...)
	p := s.publisher("")
	p.Publish(numbered(100, 200)...)
	p.Publish(numbered(200, 300)...)
	s.inEveryLife(func() {
		s.amqp().WantReady(events, 100)
		equal(t, "the first offset", s.resolve(wire.StartFirst), 200)
		s.publisher("early").Publish(numbered(50, 100)...)
		s.want(250, bodies(250, 300)...)
	})
}

func TestUndoneStreamHasItsOffsetsAndSequences(t *testing.T) {
	s := startStreams(t, nil)
	p := s.publisher("a")
	p.Publish(numbered(0, 10)...)
	s.amqp().SendConfirmed("", events, brokertest.Persistent("m10"))
	p.Check(p.Send(wire.StoreOffset, "reader", events, uint64(4)))
	p.Publish(numbered(11, 20)...)
	s.dial().Must(wire.Delete, events)
	_, err := p.Expect(wire.MetadataUpdate) // an idle publisher is told
	p.Check(err)
	var undone api.Undo
	s.API().Call(t, "POST", "/api/undo/%2F", map[string]any{"queue": events}, &undone)
	equal(t, "restored and missing messages", [2]int{undone.Messages, undone.Missing}, [2]int{20, 0})
	s.inEveryLife(func() {
		s.publisher("a").Publish(numbered(15, 25)...)
		s.want(7, bodies(7, 25)...)
		s.amqp().WantReady(events, 25)
		equal(t, "stored offset", s.dial().Must(wire.QueryOffset, "reader", events).Uint64(), 4)
	})
}

func TestNewStreamOfTheSameNameRemembersNothing(t *testing.T) {
	s := startStreams(t, nil)
	s.publisher("a").Publish(numbered(0, 10)...)
	c := s.dial()
	c.Check(c.Send(wire.StoreOffset, "reader", events, uint64(4)))
	c.Must(wire.Delete, events)
	c.Must(wire.Create, events, 0)
	s.publisher("a").Publish(numbered(0, 3)...)
	s.inEveryLife(func() {
		s.want(0, bodies(0, 3)...)
		s.dial().WantCode(wire.NoOffset, wire.QueryOffset, "reader", events)
	})
}

func TestStoredOffsetsSurviveAndShowTheirLag(t *testing.T) {
	s := startStreams(t, nil)
	p, name := s.publisher(""), strings.Repeat("n", 256)
	p.Publish(numbered(0, 100)...)
	p.Check(errors.Join(p.Send(wire.StoreOffset, name, events, uint64(70)), p.Send(wire.StoreOffset, name, events, uint64(59))))
	equal(t, "stored offset", p.Must(wire.QueryOffset, name, events).Uint64(), 59)
	s.Server = s.Restart(t) // before the second is up
	s.inEveryLife(func() {
		var q struct{ Millrace api.QueueDetails }
		s.API().Call(t, "GET", "/api/queues/%2F/events", nil, &q)
		equal(t, "consumers", q.Millrace.NamedConsumers, []api.NamedConsumer{{Name: name, Next: 60, Lag: new(uint64(40))}})
	})
}

func TestFiltersSkipBundlesAndAreExactInOtherProtocols(t *testing.T) {
	s := startStreams(t, nil)
	all := numbered(0, 2000)
	for i := range all {
		all[i].Filter = fmt.Append(nil, i%700) // more values than one bundle can have
	}
	s.publisher("").Publish(all...)
	got, _ := s.dial().Read(events, 0, 256, map[string]string{"filter.0": "600"})
	equal(t, "the first bundle that has the value", got[:255], bodies(383, 638))
	equal(t, "the next such bundle", got[255], "m1148")
	filtered := brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": 601, "x-stream-filter": []any{"599", "600"}}}
	s.amqp().NewConsumer(events, filtered).WantBodies("m1299", "m1300", "m1999")
}

func TestOnlyThePublishersOwnUserIDReachesOtherProtocols(t *testing.T) {
	s := startStreams(t, nil)
	for _, user := range []string{"guest", "admin"} {
		properties := amqp1.Properties{amqp1.UserID: append([]byte{0xa0, byte(len(user))}, user...)}
		s.publisher("").Publish(streamtest.Entry(0, append(properties.Append(nil), streamtest.Data(user)...)))
	}
	got := s.amqp().NewConsumer(events, brokertest.ConsumerSpec{Args: amqp.Table{"x-stream-offset": 0}}).WantBodies("guest", "admin")
	equal(t, "user ids", []string{got[0].UserId, got[1].UserId}, []string{"guest", ""})
}

func TestByteCreditOfAMQP010CountsSingleMessages(t *testing.T) {
	s := startStreams(t, nil)
	p := s.publisher("")
	c := amqp010test.New(s.Dial(t), amqp010test.Options{User: "guest", Password: "guest", Timeout: brokertest.Timeout})
	p.Check(errors.Join(c.Greet(), c.Login()))
	session, err := c.Attach("reader")
	p.Check(err)
	p.Check(session.Run(&amqp010.MessageSubscribe{Queue: events},
		&amqp010.MessageFlow{Unit: amqp010.UnitMessage, Value: amqp010.Unlimited}, &amqp010.MessageFlow{Unit: amqp010.UnitByte, Value: 500}))
	p.Publish(numbered(0, 200)...)
	for _, body := range bodies(0, 200) {
		d, err := session.Receive()
		p.Check(err)
		equal(t, "body", string(d.Body), body)
		p.Check(session.Complete(d.ID))
	}
}

func TestDamagedBundleIsNeverDelivered(t *testing.T) {
	s := startStreams(t, nil)
	p := s.publisher("")
	for some := range slices.Chunk(numbered(1000, 1400), 100) {
		p.Publish(some...)
	}
	p.Check(s.Shutdown())
	brokertest.EditFile(t, brokertest.FirstSegment(t, s.Server.Config.Data), func(data []byte) {
		data[bytes.Index(data, []byte("m1050"))]++
		data[bytes.Index(data, []byte("m1250"))]++
	})
	s.Server = s.Restart(t)
	got, offsets := s.dial().Read(events, 0, 200, nil)
	equal(t, "bodies", got, slices.Concat(bodies(1100, 1200), bodies(1300, 1400)))
	equal(t, "offsets", []uint64{offsets[0], offsets[100]}, []uint64{100, 300})
}

func TestNamedPublisherCarriesOnAfterARestore(t *testing.T) {
	s := startStreams(t, nil)
	p, backup := s.publisher("a"), t.TempDir()
	p.Publish(numbered(0, 10)...)
	p.Check(errors.Join(s.Shutdown(), os.CopyFS(backup, os.DirFS(s.Server.Config.Data)), groupdir.MarkRestored(backup)))
	s.Server = s.Restart(t)
	s.publisher("a").Publish(numbered(10, 20)...)

	s.Server = rig.Start(t, rig.Options{Config: server.Config{Data: backup}})
	s.publisher("a").Publish(numbered(10, 11)...)
	next := s.resolve(wire.StartLast)
	s.inEveryLife(func() {
		s.publisher("a").Publish(numbered(5, 30)...)
		s.want(next, bodies(10, 30)...)
		got, _ := s.dial().Read(events, 20, 20, nil) // this consumer had read the lost messages
		equal(t, "after the lost offsets", got, bodies(10, 30))
		got, _ = s.dial().Read(events, 0, 30, nil)
		equal(t, "all", got, bodies(0, 30))
	})
}

func TestFirstCreditBringsLittleOfANewStream(t *testing.T) {
	s := startStreams(t, nil)
	s.publisher("a").Publish(numbered(0, 500)...)
	got, _ := s.dial().Read(events, 0, 1, nil)
	equal(t, "the first chunk", got, bodies(0, 128))
	s.want(0, bodies(0, 500)...)
}

func TestShovelledMessagesKeepTheirFilterValues(t *testing.T) {
	s := startStreams(t, nil)
	s.dial().Must(wire.Create, "copy", 0)
	all := append(numbered(0, 2), streamtest.Entry(2, []byte("raw")))
	all[0].Filter, all[1].Filter, all[2].Filter = []byte("a"), []byte("b"), []byte("b")
	s.publisher("").Publish(all...)
	s.API().Call(t, "PUT", "/api/parameters/shovel/%2F/copy", map[string]any{"value": map[string]any{
		"src-uri": "amqp://", "src-queue": events, "src-consumer-args": map[string]any{"x-stream-offset": "first"}, "dest-uri": "amqp://", "dest-queue": "copy",
	}}, nil)
	got, _ := s.dial().Read("copy", 0, 2, map[string]string{"filter.0": "b"})
	equal(t, "copies", got, []string{"m1", "raw"})
}
