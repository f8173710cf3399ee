package protocoltest_test

import (
	"bytes"
	"compress/gzip"
	"errors"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

func TestMalformedFramesCloseOnlyTheirConnection(t *testing.T) {
	s := startStreams(t, nil)
	other := s.publisher("")
	for name, c := range map[string]struct {
		frame []byte
		code  wire.Code
	}{
		"empty":              {[]byte{0, 0, 0, 0}, wire.UnknownFrame},
		"too large":          {[]byte{0xff, 0xff, 0xff, 0xff}, wire.FrameTooLarge},
		"unknown key":        {wire.Append(nil, 99, uint32(1)), wire.UnknownFrame},
		"unknown version":    {wire.End(wire.Begin(nil, wire.Publish, 3), 0), wire.UnknownFrame},
		"count too high":     {wire.Append(nil, wire.Publish, uint8(0), 1<<30, uint64(1), []byte("x")), wire.UnknownFrame},
		"count too low":      {wire.Append(nil, wire.Publish, uint8(0), 1, uint64(1), []byte("x"), uint64(2), []byte("y")), wire.UnknownFrame},
		"length too high":    {wire.Append(nil, wire.Publish, uint8(0), 1, uint64(1), 1<<30), wire.UnknownFrame},
		"short name":         {wire.Append(nil, wire.Delete, uint32(1), uint16(100)), wire.UnknownFrame},
		"long offset's name": {wire.Append(nil, wire.StoreOffset, strings.Repeat("n", 257), events, uint64(1)), wire.PreconditionFailed},
	} {
		p := s.publisher("")
		p.Check(p.Write(c.frame))
		f, err := p.Expect(wire.Close)
		f.Uint32()
		if err != nil || wire.Code(f.Uint16()) != c.code {
			t.Errorf("%s: no Close with %v: %v", name, c.code, err)
		}
	}
	streamtest.Connect(t, s.address()).WantCode(wire.UnknownFrame, wire.Delete, events)
	streamtest.Connect(t, s.address()).WantCode(wire.FrameTooLarge, wire.PeerProperties, make([]byte, 9000))
	other.Publish(numbered(0, 1)...)
	s.want(0, "m0")
}

func gzipped(count uint16, declared uint32, entries ...bundle.Entry) bundle.Entry {
	var packed bytes.Buffer
	w := gzip.NewWriter(&packed)
	for _, e := range entries {
		_, _ = w.Write(e.Data) // to memory
	}
	w.Close()
	return bundle.Entry{Data: wire.Append(nil, 0, uint8(0x90), count, declared, packed.Bytes())[wire.HeadSize:]}
}

func TestBadEntriesAreRefusedAndThePublisherGoesOn(t *testing.T) {
	s := startStreams(t, nil)
	p, two, large := s.publisher(""), numbered(0, 2), streamtest.Entry(0, make([]byte, 600<<10))
	for name, e := range map[string]bundle.Entry{
		"no messages":            gzipped(0, 0),
		"fewer than announced":   gzipped(3, 100, two...),
		"more than announced":    gzipped(1, 100, two...),
		"larger than announced":  gzipped(2, 10, two...),
		"beyond the limit":       gzipped(2, bundle.MaxUnpacked+1, two...),
		"large message":          large,
		"large message, gzipped": gzipped(1, 1<<20, large),
	} {
		if err := streamtest.Publish(p.Conn, e); !errors.Is(err, wire.PreconditionFailed) {
			t.Errorf("%s: %v", name, err)
		}
	}
	p.Publish(gzipped(2, 28, two...))
	s.want(0, "m0", "m1")
}

func TestRequestsGetTheProtocolsCodes(t *testing.T) {
	s := startStreams(t, nil)
	s.amqp().Declare("classic", brokertest.QueueSpec{})
	c, first := s.publisher("a"), wire.Start{Kind: wire.StartFirst}
	c.WantCode(wire.StreamExists, wire.Create, events, 0)
	c.WantCode(wire.PreconditionFailed, wire.Create, events, map[string]string{"max-age": "1h"})
	c.WantCode(wire.PreconditionFailed, wire.Create, "", 0)
	c.WantCode(wire.NoStream, wire.Delete, "classic")
	c.WantCode(wire.NoStream, wire.Subscribe, uint8(0), "classic", first, uint16(1))
	c.WantCode(wire.NoStream, wire.Partitions, "missing")
	c.WantCode(wire.PreconditionFailed, wire.DeclarePublisher, uint8(0), "b", events)
	c.WantCode(wire.PreconditionFailed, wire.DeclarePublisher, uint8(1), "a", events)
	c.WantCode(wire.NoPublisher, wire.DeletePublisher, uint8(1))
	c.WantCode(wire.NoSubscription, wire.Unsubscribe, uint8(0))
	c.WantCode(wire.PreconditionFailed, wire.Subscribe, uint8(0), events, first, uint16(1), map[string]string{"single-active-consumer": "true"})
	c.WantCode(wire.PreconditionFailed, wire.CreateSuperStream, "many", bodies(0, 1001), bodies(0, 1001), 0)
	c.Must(wire.Subscribe, uint8(0), events, first, uint16(0))
	c.WantCode(wire.SubscriptionExists, wire.Subscribe, uint8(0), events, first, uint16(0))
	c.Publish(numbered(0, 1000)...) // a consumer without credit is sent nothing
	c.Must(wire.DeletePublisher, uint8(0))
	equal(t, "a publish without a publisher", errors.Is(streamtest.Publish(c.Conn, numbered(0, 1)...), wire.NoPublisher), true)
	equal[error](t, "a missing host", streamtest.Connect(t, s.address()).LogIn("", "guest", "guest", "missing"), wire.VHostRefused)
}

func TestStoredOffsetsCountAgainstTheHostsMemory(t *testing.T) {
	s := startStreams(t, nil)
	c := s.dial()
	c.Check(c.Send(wire.StoreOffset, "known", events, uint64(1)))
	c.Must(wire.QueryOffset, "known", events)
	s.API().Call(t, "PUT", "/api/vhost-limits/%2F/max-object-memory", map[string]any{"value": 1}, nil)
	c.Check(c.Send(wire.StoreOffset, "known", events, uint64(2)))
	equal(t, "a known name", c.Must(wire.QueryOffset, "known", events).Uint64(), 2)
	c.Check(c.Send(wire.StoreOffset, "new", events, uint64(1)))
	_, err := c.Expect(wire.Close)
	c.Check(err)
}

func TestFullHostHoldsPublishersAndServesConsumers(t *testing.T) {
	s := startStreams(t, nil)
	const limit = "vhost-limits/%2F/max-stored-bytes"
	s.API().Call(t, "PUT", "/api/"+limit, map[string]any{"value": 1000}, nil)
	p := s.publisher("")
	p.Publish(numbered(0, 10_000)...) // one frame may pass the limit
	p.Check(p.Write(streamtest.PublishFrame(numbered(10_000, 10_001)...)))
	got, _ := p.Read(events, 0, 10_000, nil)
	equal(t, "bodies", got, bodies(0, 10_000))
	s.API().Call(t, "DELETE", "/api/"+limit, nil, nil)
	_, err := p.Expect(wire.PublishConfirm)
	p.Check(err)
}
