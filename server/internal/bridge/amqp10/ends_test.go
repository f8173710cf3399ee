package amqp10

import (
	"bytes"
	"math"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/millrace-mq/millrace/internal/forward"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
)

func startSource(t *testing.T, uri string, cfg SourceConfig) (*peer, forward.Source) {
	t.Helper()
	p, socket := startPeer(t, 100)
	cfg.Native, cfg.MaxSize = true, 10
	s, err := Receive(t.Context(), socket, uriOf(t, uri), cfg)
	if err != nil {
		t.Fatal(err)
	}
	return p, s
}

func startDestination(t *testing.T, window uint32) (*peer, forward.Destination, feedback) {
	t.Helper()
	p, socket := startPeer(t, window)
	reports := make(feedback, 100)
	d, err := Send(t.Context(), socket, uriOf(t, "amqp://peer.invalid"), reports, DestinationConfig{Address: "/queues/q"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(d.Close)
	return p, d, reports
}

func dataMessage(size int) *forward.Message {
	return &forward.Message{Native: wire.AppendBinary(wire.AppendDescriptor(nil, wire.CodeData), bytes.Repeat([]byte("x"), size))}
}

func TestLoginFollowsTheURI(t *testing.T) {
	for uri, want := range map[string][3]string{
		"amqp://peer.invalid":                                {"ANONYMOUS", "", "peer.invalid"},
		"amqp://ann:secret@peer.invalid/shop":                {"PLAIN", "\x00ann\x00secret", "vhost:shop"},
		"amqp://peer.invalid?sasl=external&hostname=vhost:a": {"EXTERNAL", "", "vhost:a"},
	} {
		synctest.Test(t, func(t *testing.T) {
			p, s := startSource(t, uri, SourceConfig{Prefetch: 1})
			defer s.Close()
			if got := [3]string{string(p.login.Mechanism), string(p.login.InitialResponse), p.open.Hostname}; got != want {
				t.Errorf("%s logs in with %q, want %q", uri, got, want)
			}
		})
	}
}

func TestSourceRenewsCreditWithAcksAndReleasesTheRest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, s := startSource(t, "amqp://peer.invalid", SourceConfig{Prefetch: 3})
		p.expect("credit 3 from 0")
		go func() { // the ids wrap around
			p.transfer(wire.Transfer{DeliveryID: wire.Some[uint32](math.MaxUint32 - 1), More: true}, "dropped")
			p.transfer(wire.Transfer{Aborted: true}, "")
			p.transfer(wire.Transfer{DeliveryID: wire.Some[uint32](math.MaxUint32), More: true}, "o")
			p.transfer(wire.Transfer{}, "ne")
			p.transfer(wire.Transfer{DeliveryID: wire.Some[uint32](0)}, "two")
			p.transfer(wire.Transfer{DeliveryID: wire.Some[uint32](1)}, "three")
		}()
		for i, want := range []string{"one", "two", "three"} {
			var m forward.Message
			if err := s.Receive(&m); err != nil || string(m.Native) != want || m.Tag != uint64(i+1) {
				t.Fatalf("received %q with tag %d and error %v, want %q", m.Native, m.Tag, err, want)
			}
		}
		if err := s.Ack(2); err != nil {
			t.Fatal(err)
		}
		s.Close()
		p.expect("credit 3 from 1", "accepted 4294967295 to 0", "credit 2 from 4", "credit 0 from 4", "released 1 to 1")
	})
}

func TestSourceFailsWithTheCause(t *testing.T) {
	first := wire.Transfer{DeliveryID: wire.Some[uint32](0)}
	for want, play := range map[string]func(*peer){
		"larger than the limit of 10 bytes": func(p *peer) { p.transfer(first, "eleven char") },
		"than it had credit for":            func(p *peer) { p.transfer(first, "a"); p.transfer(first, "b") },
		"without a delivery-id":             func(p *peer) { p.transfer(wire.Transfer{}, "a") },
		"stopped sending heartbeats":        func(*peer) {},
		"resource-deleted: gone":            func(p *peer) { p.send(&wire.Detach{Error: wire.Errorf(wire.ResourceDeleted, "gone")}) },
	} {
		synctest.Test(t, func(t *testing.T) {
			p, s := startSource(t, "amqp://peer.invalid", SourceConfig{Prefetch: 1})
			defer s.Close()
			go play(p)
			var err error
			for err == nil {
				err = s.Receive(new(forward.Message))
			}
			if !strings.Contains(err.Error(), want) {
				t.Errorf("the error is %q, want %q in it", err, want)
			}
		})
	}
}

func TestDestinationWaitsForCreditAndWindow(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, d, reports := startDestination(t, 2)
		m := dataMessage(1200) // three frames
		flushed := make(chan error)
		go func() {
			_, _ = d.Send(m), d.Send(m) // they only buffer
			flushed <- d.Flush()
		}()
		reports.expect(t, "blocked: the broker grants no credit")
		for _, step := range []struct{ window, credit, frames uint32 }{{2, 0, 0}, {2, 1, 2}, {100, 1, 3}, {100, 2, 6}} {
			p.grant(step.window, step.credit)
			synctest.Wait()
			if len(p.frames) != int(step.frames) {
				t.Fatalf("%d frames were sent at %+v", len(p.frames), step)
			}
		}
		reports.expect(t, "blocked: ")
		var got []byte
		for range 3 {
			got = append(got, (<-p.frames).payload...)
		}
		if err := <-flushed; err != nil || !bytes.Equal(got, m.Native) {
			t.Errorf("the first message has %d of %d bytes; the error is %v", len(got), len(m.Native), err)
		}
	})
}

func TestOnlyAcceptedIsAConfirm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, d, reports := startDestination(t, 100)
		p.grant(100, 100)
		for range 6 {
			if err := d.Send(dataMessage(1)); err != nil {
				t.Fatal(err)
			}
		}
		if err := d.Flush(); err != nil {
			t.Fatal(err)
		}
		settle := func(first, last uint32, state wire.State, want string) {
			t.Helper()
			p.send(&wire.Disposition{Role: wire.Receiver, First: first, Last: wire.Some(last), Settled: true, State: state})
			reports.expect(t, want)
		}
		settle(0, 1, wire.State{Code: wire.CodeAccepted}, "1 to 2: <nil>")
		settle(2, 2, wire.State{Code: wire.CodeReleased}, "3 to 3: the broker released a message: it reaches no queue")
		settle(3, 3, wire.State{Code: wire.CodeRejected, Error: wire.Errorf(wire.ResourceLimitExceeded, "full")},
			"4 to 4: the broker rejected a message: amqp:resource-limit-exceeded: full")
		settle(4, 4, wire.State{Code: wire.CodeModified}, "5 to 5: the broker settled a message without accepting it")
		settle(5, 5, wire.State{}, "6 to 6: the broker settled a message without accepting it")
		settle(5, 6, wire.State{Code: wire.CodeAccepted}, "failed: the broker settled a message that was not sent")
	})
}
