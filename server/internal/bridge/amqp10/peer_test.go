package amqp10

import (
	"fmt"
	"io"
	"net"
	"testing"

	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
)

// peer is a broker that a test plays frame by frame. It runs in a bubble of package synctest, where a wait that cannot end fails the test.
type peer struct {
	*testing.T
	socket net.Conn
	frames chan frame // those of the end under test, without heartbeats

	login *wire.SASLInit
	open  *wire.Open
}

type frame struct {
	wire.Performative
	payload []byte
}

// startPeer returns the socket of a broker that accepts a login and a link. Its incoming window counts frames of the minimum size.
func startPeer(t *testing.T, window uint32) (*peer, net.Conn) {
	ours, theirs := net.Pipe()
	p := &peer{T: t, socket: ours, frames: make(chan frame, 1000)}
	t.Cleanup(func() { _ = ours.Close() })
	go func() {
		defer close(p.frames)
		for p.serve(window) == nil {
		}
	}()
	return p, theirs
}

// serve reads a header or a frame, and answers those of the handshake and the close.
func (p *peer) serve(window uint32) error {
	head := make([]byte, wire.FrameHeaderSize)
	if _, err := io.ReadFull(p.socket, head); err != nil {
		return err
	}
	switch string(head) {
	case wire.HeaderSASL:
		p.write(wire.AppendFrame(head, 0, &wire.SASLMechanisms{Mechanisms: []wire.Symbol{spec.Plain, spec.Anonymous, spec.External}}))
		return nil
	case wire.HeaderAMQP:
		p.write(head)
		return nil
	}
	body := make([]byte, wire.FrameSize(head)-wire.FrameHeaderSize)
	if _, err := io.ReadFull(p.socket, body); err != nil || len(body) == 0 {
		return err
	}
	performative, payload, err := wire.Decode(body)
	switch f := performative.(type) {
	case *wire.SASLInit:
		p.login = f
		p.send(&wire.SASLOutcome{Result: wire.SASLOK})
	case *wire.Open:
		p.open = f
		p.send(&wire.Open{ContainerID: "peer", MaxFrameSize: wire.Some[uint32](wire.MinMaxFrameSize)})
	case *wire.Begin:
	case *wire.Attach:
		p.send(&wire.Begin{RemoteChannel: wire.Some[uint16](0), IncomingWindow: window})
		p.send(&wire.Attach{Name: f.Name, Role: !f.Role, Source: f.Source, Target: f.Target, InitialDeliveryCount: wire.Some[uint32](0)})
	case *wire.Close:
		p.send(f)
	default:
		p.frames <- frame{performative, payload}
	}
	return err
}

func (p *peer) write(data []byte) { _, _ = p.socket.Write(data) } // the test sees what is missing

func (p *peer) send(f wire.Performative) { p.write(wire.AppendFrame(nil, 0, f)) }

func (p *peer) transfer(t wire.Transfer, payload string) {
	p.write(wire.EndFrame(append(t.Append(wire.BeginFrame(nil, 0)), payload...), 0, 0))
}

// grant lets a destination send frames and messages up to the given totals.
func (p *peer) grant(frames, messages uint32) {
	p.send(&wire.Flow{IncomingWindow: frames, Handle: wire.Some[uint32](0), LinkCredit: wire.Some(messages)})
}

// expect checks the next flows and dispositions of a source.
func (p *peer) expect(want ...string) {
	p.Helper()
	for _, w := range want {
		var got string
		switch f := (<-p.frames).Performative.(type) {
		case *wire.Flow:
			got = fmt.Sprintf("credit %d from %d", f.LinkCredit.Value, f.DeliveryCount.Value)
		case *wire.Disposition:
			got = fmt.Sprintf("%v %d to %d", f.State.Code, f.First, f.Last.Value)
		}
		if got != w {
			p.Fatalf("the source sent %q, want %q", got, w)
		}
	}
}

// uriOf parses a URI. Nothing dials it.
func uriOf(t *testing.T, text string) spec.URI {
	t.Helper()
	u, err := spec.ParseURI(text, "/", "amqp")
	if err != nil {
		t.Fatal(err)
	}
	return u
}

// feedback notes in words what a destination reports.
type feedback chan string

func (f feedback) Settle(first, last uint64, refusal error) {
	f <- fmt.Sprintf("%d to %d: %v", first, last, refusal)
}
func (f feedback) Blocked(reason string) { f <- "blocked: " + reason }
func (f feedback) Fail(err error)        { f <- "failed: " + err.Error() }

func (f feedback) expect(t *testing.T, want string) {
	t.Helper()
	if got := <-f; got != want {
		t.Fatalf("the destination reported %q, want %q", got, want)
	}
}
