package contract

import (
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/streamtest"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

// streamReader is a consumer that stores its offset, and checks that it gets each numbered message once.
type streamReader struct {
	*streamtest.Client
	name    string
	lag     int // messages that it stays behind the publisher
	from    uint64
	handled int
	offsets []uint64 // of the messages that have arrived and are not handled
}

// resume subscribes after the stored offset.
func (r *streamReader) resume(c *streamtest.Client) {
	r.Client, r.offsets, r.from = c, nil, 0
	if f, err := c.Call(wire.QueryOffset, r.name, "prices"); err == nil {
		r.from = f.Uint64() + 1
	}
	c.Must(wire.Subscribe, uint8(0), "prices", wire.Start{Kind: wire.StartOffset, Value: r.from}, uint16(0), 0)
}

// handle handles the messages before a number, and stores the last one's offset.
func (r *streamReader) handle(end int) (err error) {
	for r.handled+len(r.offsets) < end && err == nil {
		failed := streamtest.ReadChunk(r.Conn, r.from, func(offset uint64, body string) {
			if want := fmt.Sprint("m", r.handled+len(r.offsets)); body != want && err == nil {
				err = fmt.Errorf("%s got %s, want %s", r.name, body, want)
			}
			r.offsets = append(r.offsets, offset)
		})
		err = errors.Join(err, failed)
	}
	if n := end - r.handled; n > 0 && err == nil {
		err = r.Send(wire.StoreOffset, r.name, "prices", r.offsets[n-1])
		r.handled, r.offsets, r.from = end, r.offsets[n:], r.offsets[n-1]+1
	}
	return err
}

// migrateStream follows the migration guide for a stream at its retention limit, while its clients are at work. The publisher has a name and
// filter values, and the consumers store offsets, so RabbitMQ's offsets have gaps.
func migrateStream(t *testing.T, from, to *brokertest.Site) {
	const vhost, batch, perCopy = "migration", 50, 10_000 // retention keeps about 50,000 messages
	dial := func(s *brokertest.Site) *streamtest.Client { return streamtest.Dial(t, s.StreamAddress(t), vhost) }
	for _, s := range []*brokertest.Site{from, to} {
		s.AddVHost(t, vhost)
		dial(s).Must(wire.Create, "prices", map[string]string{"max-length-bytes": "1000000", "stream-max-segment-size-bytes": "50000"})
	}
	readers := []*streamReader{{name: "billing"}, {name: "audit", lag: 3017}}
	var publisher *streamtest.Client
	startClients := func(s *brokertest.Site) {
		publisher = dial(s)
		publisher.Must(wire.DeclarePublisher, uint8(0), "ticker", "prices")
		for _, r := range readers {
			r.resume(dial(s))
		}
	}
	published := 0
	work := func(messages int) (err error) {
		for end := published + messages; published < end && err == nil; {
			entries := streamtest.Numbered(published, published+batch)
			for i := range entries {
				entries[i].Filter = []byte("euro")
			}
			published, err = published+batch, streamtest.Publish(publisher.Conn, entries...)
			for _, r := range readers {
				err = errors.Join(err, r.handle(published-r.lag))
			}
		}
		return err
	}
	copyStream := func() {
		out := brokertest.Run(t, "move", "prices", "--streams", "--offsets-of", "billing,audit", "--from-url", from.URL(vhost), "--to-url", to.URL(vhost),
			"--from-stream", from.StreamAddress(t), "--to-stream", to.StreamAddress(t))
		t.Log(out.Stdout, out.Stderr)
		if out.Code != 0 {
			t.Errorf("the copy exits with %d", out.Code)
		}
	}

	startClients(from)
	publisher.Check(work(7 * perCopy))
	if _, offsets := dial(from).Read("prices", 0, 1, nil); offsets[0] == 0 {
		t.Fatal("the stream is not at its retention limit")
	}
	var copying sync.WaitGroup
	defer copying.Wait()
	for round := range 3 {
		copying.Go(copyStream)
		if round == 0 { // it begins with the messages that retention removes next, and an unpaced publisher could overtake it
			dial(to).Read("prices", 0, 2*perCopy, nil)
		}
		publisher.Check(work(perCopy))
		copying.Wait()
	}
	for _, r := range readers {
		brokertest.Eventually(t, "the last offset is stored", func() bool { return r.Must(wire.QueryOffset, r.name, "prices").Uint64()+1 == r.from })
	}
	copyStream()
	startClients(to)
	publisher.Check(work(perCopy))
}
