package protocoltest_test

import (
	"errors"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

func TestWithdrawnPermissionEndsOnlyItsSubscription(t *testing.T) {
	s := startStreams(t, nil)
	c := s.dial()
	c.Must(wire.Create, "secret", 0)
	for id, stream := range []string{events, "secret"} {
		c.Must(wire.Subscribe, uint8(id), stream, wire.Start{Kind: wire.StartFirst}, uint16(1), 0)
	}
	s.API().Call(t, "PUT", "/api/permissions/%2F/guest", map[string]any{"configure": ".*", "write": ".*", "read": events}, nil)
	wantLost(t, c, "secret")
	s.publisher("").Publish(numbered(0, 1)...)
	_, err := c.Expect(wire.Deliver)
	c.Check(err)
}

func TestVirtualHostMadeAgainRemembersNothing(t *testing.T) {
	s := startStreams(t, nil)
	for range 2 {
		s.API().Call(t, "PUT", "/api/vhosts/shop", map[string]any{}, nil)
		c := streamtest.Dial(t, s.address(), "shop")
		c.Must(wire.Create, events, 0)
		c.WantCode(wire.NoOffset, wire.QueryOffset, "reader", events)
		equal(t, "last id", c.Must(wire.QuerySequence, "a", events).Uint64(), 0)
		c.Must(wire.DeclarePublisher, uint8(0), "a", events)
		c.Check(c.Send(wire.StoreOffset, "reader", events, uint64(4)))
		c.Publish(numbered(0, 10)...)

		s.API().Call(t, "DELETE", "/api/vhosts/shop", nil, nil)
		wantLost(t, c, events)
		_, err := c.Expect(wire.Deliver)
		if _, isClose := errors.AsType[wire.Code](err); isClose || err == nil {
			t.Fatalf("got %v, want the end of the socket", err)
		}
	}
}

func wantLost(t *testing.T, c *streamtest.Client, stream string) {
	t.Helper()
	f, err := c.Expect(wire.MetadataUpdate)
	c.Check(err)
	f.Uint16()
	equal(t, "lost stream", f.Text(), stream)
}
