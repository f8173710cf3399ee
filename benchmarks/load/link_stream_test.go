package load

import (
	"errors"
	"net"
	"slices"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
)

func TestStreamWorkloadsDeliverEachMessageToEachReader(t *testing.T) {
	t.Parallel()
	address, host := startStreamServer(t, smallSegment)
	for _, w := range Streams() {
		w.Messages = 3000
		m := Measurement{Workload: w, Address: address, StreamHost: host}
		results, err := m.Run(t.Context())
		if err != nil {
			t.Fatalf("%s: %v", w.ID, err)
		}
		if r := &results[len(results)-1]; r.Failed() || r.Delivered != uint64(3000*w.Consumers) {
			t.Errorf("%s: %d delivered, %s", w.ID, r.Delivered, r.Trouble())
		}
	}
}

func runStreamThrough(t *testing.T, reconnect bool, edit frameEditor) (Result, error) {
	t.Helper()
	m := smallRun(reconnect)
	m.Workload.OverStreams()
	m.Address, m.StreamHost = startStreamServer(t, smallSegment)
	m.StreamHost = startFrameProxy(t, m.StreamHost, wire.Size, edit)
	return onlyResult(t, m)
}

func TestStreamReportsExactlyWhatAProxyDid(t *testing.T) {
	t.Parallel()
	for _, reconnect := range []bool{false, true} {
		var held []byte
		r, err := runStreamThrough(t, reconnect, func(frame []byte, _ bool, client net.Conn) []byte {
			if key := wire.Parse(frame).Key; key == wire.PublishConfirm { // the proxy confirms instead
				return nil
			} else if key != wire.Publish {
				return frame
			}
			n := lastSequence(frame)
			_, _ = client.Write(wire.Append(nil, wire.PublishConfirm, uint8(0), 1, uint64(n+1)))
			switch n {
			case 3, smallCount - 1:
				return nil
			case 5:
				return slices.Concat(frame, frame)
			case 9:
				held, frame = frame, nil
			case 10:
				return slices.Concat(frame, held)
			}
			return frame
		})
		wantFindings(t, r, err, findings{Faults: Faults{Lost: 2, Duplicated: 1, Reordered: 1}})
	}
}

func TestStreamFindsUndeliveredMessages(t *testing.T) {
	t.Parallel()
	var consumer net.Conn
	r, err := runStreamThrough(t, false, func(frame []byte, _ bool, client net.Conn) []byte {
		if wire.Parse(frame).Key == wire.Deliver && (consumer == nil || consumer == client) {
			consumer, frame = client, nil
		}
		return frame
	})
	wantFindings(t, r, err, findings{Fates: Fates{Queued: smallCount}})
}

func TestStreamResumesAtItsOffset(t *testing.T) {
	t.Parallel()
	moved := false
	r, err := runStreamThrough(t, true, func(frame []byte, _ bool, client net.Conn) []byte {
		switch key := wire.Parse(frame).Key; {
		case key == wire.Publish && lastSequence(frame) == 15:
			client.Close()
			return nil
		case key == wire.Deliver && !moved:
			moved = true
			return wire.Append(frame, wire.MetadataUpdate, wire.NotAvailable, "the stream")
		}
		return frame
	})
	wantFindings(t, r, err, findings{Fates: Fates{Unconfirmed: 1}})
	broken := 0
	for _, o := range r.Outages {
		broken += o.Connections
	}
	if err != nil || broken != 2 {
		t.Errorf("%v, with the outages %v", err, r.Outages)
	}
}

func TestInterruptedRunDeletesItsSuperStream(t *testing.T) {
	t.Parallel()
	m := smallRun(false)
	m.Workload.OverSuperStream(3)
	m.Address, m.StreamHost = startStreamServer(t, smallSegment)
	interruptSoon(t, m)
	if _, err := m.manager.count(t.Context(), m.nodes[0]); !errors.Is(err, wire.NoStream) {
		t.Errorf("after the run: %v", err)
	}
}

func TestASuperStreamDoesNotReplaceAnOrdinaryExchange(t *testing.T) {
	t.Parallel()
	m := smallRun(false)
	m.Workload.QueueName = "shop"
	m.Workload.OverSuperStream(2)
	m.Address, m.StreamHost = startStreamServer(t, smallSegment)
	c, err := dial(t.Context(), m.Address, 1)
	if err != nil {
		t.Fatal(err)
	}
	defer c.HangUp()
	if _, err := call(c, &amqp.ExchangeDeclare{Exchange: "shop", Type: "topic", Durable: true}, amqp.ExchangeDeclareOkID); err != nil {
		t.Fatal(err)
	}
	if _, err := m.Run(t.Context()); !errors.Is(err, errNameInUse) {
		t.Errorf("the run gave %v", err)
	}
	if _, err := call(c, &amqp.ExchangeDeclare{Exchange: "shop", Passive: true}, amqp.ExchangeDeclareOkID); err != nil {
		t.Error(err)
	}
}
