package protocoltest_test

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"slices"
	"strings"
	"testing"

	peer "github.com/millrace-mq/millrace/internal/dev/amqp1test"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
	wire "github.com/millrace-mq/millrace/internal/wire/amqp1"
	"github.com/millrace-mq/millrace/server"
)

var firstSeed = flag.Int("random.first", 0, "the first seed of TestRandomFrames")

// TestRandomFrames plays connections of random frames, most of them plausible, and some with a changed byte. The broker must log no error,
// lose, repeat or invent no message, and keep nothing of the connections. A seed plays the same frames only as far as the broker's
// timing is the same.
func TestRandomFrames(t *testing.T) {
	f := setUpAlone(t, server.Config{MaxMessageSize: 4096, AMQP1: server.AMQP1Config{LinkCredit: 8, IncomingWindow: 16, NoAutoCreate: true}})
	dead := []any{"x-dead-letter-exchange", "", "x-dead-letter-routing-key", "q"}
	f.declare("classic", dead...)
	f.declare("quorum", append(dead, "x-queue-type", "quorum", "x-delivery-limit", int64(2))...)
	f.declare("stream", "x-queue-type", "stream")
	f.declare("scratch")
	book := &ledger{owed: map[string]bool{}, consumed: map[string]bool{}, forbidden: map[string]bool{}}
	for seed := range testsize.Pick(10, 40, 3000) {
		seed += *firstSeed
		p := &player{Rand: rand.New(rand.NewPCG(uint64(seed), 1)), ledger: book, seed: seed}
		if err := p.play(f); err != nil {
			t.Fatalf("seed %d: %v\n%s", seed, err, p.conn.History())
		}
	}
	f.audit(book)
	f.wantNoClientMemory()
	brokertest.Eventually(t, "temporary queues and unsettled deliveries are gone", func() bool {
		var queues []struct {
			Name    string
			Unacked int `json:"messages_unacknowledged"`
		}
		f.API().Call(t, "GET", "/api/queues", nil, &queues)
		for _, queue := range queues {
			if queue.Unacked > 0 || strings.HasPrefix(queue.Name, "amq.") || strings.HasPrefix(queue.Name, "jms.shared") {
				return false
			}
		}
		return true
	})
	stacks := make([]byte, 1<<20)
	brokertest.Eventually(t, "the connections' goroutines end", func() bool {
		return !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("frontend/amqp1.("))
	})
}

// ledger holds the bodies of the messages for the queues classic and quorum.
type ledger struct {
	owed      map[string]bool // accepted by the broker, and committed
	consumed  map[string]bool // accepted by a player, although perhaps in vain
	forbidden map[string]bool // aborted, or in a transaction that no player tried to commit
}

// audit empties the queues, and compares their messages with the ledger.
func (f *fixture) audit(book *ledger) {
	missing, seen := maps.Clone(book.owed), map[string]bool{}
	maps.DeleteFunc(missing, func(body string, _ bool) bool { return book.consumed[body] })
	f.Logf("%d messages were accepted, %d consumed and %d aborted or rolled back", len(book.owed), len(book.consumed), len(book.forbidden))
	defer func() {
		if len(missing) > 0 {
			f.Logf("missing: %.20q", slices.Sorted(maps.Keys(missing)))
		}
	}()
	links := []*peer.Link{f.session.Receiver("/queues/classic"), f.session.Receiver("/queues/quorum"), f.session.Receiver(q)}
	brokertest.Eventually(f, "every accepted message is found", func() bool {
		for _, l := range links {
			for _, d := range l.Drain(1 << 20) {
				body := d.Body()
				if book.forbidden[body] || seen[body] && book.owed[body] {
					f.Errorf("found %.20q, which must not exist or was found before", body)
				}
				seen[body] = true
				delete(missing, body)
			}
		}
		return len(missing) == 0
	})
}

// player is one connection. It sends without waiting, so its idea of the sessions may be out of date.
type player struct {
	*rand.Rand
	*ledger
	seed     int
	conn     *peer.Conn
	sessions [3]*playedSession
	nextID   uint32
	onAccept map[uint32]func(wire.State) // by delivery id
	staged   map[string][]string         // all bodies that were sent in a transaction, by its id
	taken    map[string][]string         // and those that the broker has accepted
}

type playedSession struct {
	channel      uint16
	transfers    uint32 // received
	links        [6]*playedLink
	deliveries   []playedDelivery
	transactions [][]byte
}

type playedLink struct {
	wire.Attach
	count   uint32
	partial []byte
}

type playedDelivery struct {
	id   uint32
	body string
}

const barrierChannel = 100

func pick[T any](p *player, from ...T) T { return from[p.IntN(len(from))] }

func (p *player) rarely() bool { return p.IntN(25) == 0 }

func (p *player) play(f *fixture) error {
	p.conn = f.connectWith(wire.Open{MaxFrameSize: wire.Some(pick[uint32](p, 512, 1<<16))})
	defer p.conn.Cut()
	p.onAccept, p.staged, p.taken = map[uint32]func(wire.State){}, map[string][]string{}, map[string][]string{}
	err := p.conn.Try(func() {
		for step := 0; step < 400 && p.conn.Closed == nil; step++ {
			p.step()
			if p.IntN(6) == 0 {
				p.catchUp()
			}
		}
		if p.IntN(2) == 0 {
			for p.conn.Send(0, &wire.Close{}); p.conn.Closed == nil; {
				p.handle(p.conn.Next())
			}
		}
	})
	if closed := p.conn.Closed; closed != nil && closed.Error != nil && closed.Error.Condition == wire.InternalError {
		return errors.Join(err, closed.Error)
	}
	return err
}

// catchUp handles the broker's frames until it has answered everything that was sent.
func (p *player) catchUp() {
	p.conn.Send(barrierChannel, &wire.Begin{}, &wire.End{})
	for p.conn.Closed == nil {
		f := p.conn.Next()
		if _, end := f.Performative.(*wire.End); end && f.Channel == barrierChannel {
			return
		}
		p.handle(f)
	}
}

func (p *player) handle(f peer.Frame) {
	if int(f.Channel) >= len(p.sessions) || p.sessions[f.Channel] == nil {
		return
	}
	s := p.sessions[f.Channel]
	switch frame := f.Performative.(type) {
	case *wire.End:
		p.conn.Send(s.channel, &wire.End{})
		p.sessions[s.channel] = nil
	case *wire.Detach:
		if int(frame.Handle) < len(s.links) && s.links[frame.Handle] != nil && frame.Error != nil {
			p.conn.Send(s.channel, &wire.Detach{Handle: frame.Handle, Closed: true})
			s.links[frame.Handle] = nil
		}
	case *wire.Flow:
		if h := frame.Handle; h.Set && int(h.Value) < len(s.links) && s.links[h.Value] != nil {
			s.links[h.Value].count = frame.DeliveryCount.Value
		}
	case *wire.Transfer:
		if s.transfers++; int(frame.Handle) < len(s.links) && s.links[frame.Handle] != nil {
			s.receive(s.links[frame.Handle], frame, f.Payload)
		}
	case *wire.Disposition:
		for id := frame.First; frame.Role == wire.Receiver && id <= min(frame.Last.Or(frame.First), p.nextID); id++ {
			if do, code := p.onAccept[id], frame.State.Code; do != nil && (code == wire.CodeAccepted || code == wire.CodeDeclared) {
				do(frame.State)
			}
		}
	}
}

func (s *playedSession) receive(l *playedLink, t *wire.Transfer, payload []byte) {
	if l.partial = append(l.partial, payload...); t.More {
		return
	}
	var message wire.Sections
	if message.Parse(l.partial) == nil && message.BodyCode == wire.CodeData {
		s.deliveries = append(s.deliveries, playedDelivery{t.DeliveryID.Value, string(wire.Value(message.Body).Content().Data())})
	}
	l.partial = nil
	l.count++
}

// step sends one operation.
func (p *player) step() {
	channel := uint16(p.IntN(len(p.sessions)))
	s := p.sessions[channel]
	if s == nil {
		p.sessions[channel] = &playedSession{channel: channel}
		p.conn.Send(channel, &wire.Begin{NextOutgoingID: pick[uint32](p, 0, math.MaxUint32-3), IncomingWindow: p.window()})
		return
	}
	handle := uint32(p.IntN(len(s.links)))
	switch l, n := s.links[handle], p.IntN(100); {
	case n == 0 && p.IntN(3) == 0:
		p.sessions[channel] = nil
		p.conn.Send(channel, &wire.End{})
		p.catchUp() // its delivery ids must not be taken for those of the next session
	case n == 1:
		p.sendChanged(s, handle)
	case l == nil:
		s.links[handle] = &playedLink{Attach: p.attach(handle)}
		p.conn.Send(channel, &s.links[handle].Attach)
	case n < 7:
		s.links[handle] = nil
		p.conn.Send(channel, &wire.Detach{Handle: handle, Closed: !p.rarely()})
	case n < 30:
		p.settle(s)
	case l.Role == wire.Receiver || p.rarely():
		p.conn.Send(channel, p.flow(s, l))
	case l.Target.Coordinator:
		p.control(s, l)
	default:
		p.publish(s, l)
	}
}

func (p *player) window() uint32 { return pick[uint32](p, 0, 1, 3, 100, 100, math.MaxUint32) }

func (p *player) attach(handle uint32) (a wire.Attach) {
	checked := pick(p, "/queues/classic", "/queues/quorum")
	switch p.IntN(12) {
	case 0, 1, 2:
		a = peer.To(checked)
	case 3, 4, 5:
		a = peer.From(checked)
		a.Source.DefaultOutcome, a.MaxMessageSize = pick(p, wire.State{}, failed, rejected), pick[uint64](p, 0, 0, 0, 500)
	case 6:
		a = pick(p, browser(peer.From(checked)), filtered(checked, selectorFilter, "odd"))
	case 7, 8:
		a = peer.To("")
		a.Target.Coordinator = true
	default:
		a = p.uncheckedAttach()
	}
	a.Name, a.Handle, a.ReceiverSettleMode = fmt.Sprint("link|", handle), handle, wire.ReceiverSettleMode(p.IntN(2))
	return a
}

// uncheckedAttach returns an attach whose messages are in no ledger.
func (p *player) uncheckedAttach() wire.Attach {
	address := pick(p, "/queues/scratch", "/queues/scratch", "/queues/stream", "/queues/none", "/topic/t", "/management", "")
	a := pick(p, peer.To, peer.From)(address, pick[wire.Symbol](p, "queue", "topic", "shared", "temporary-topic", "rabbitmq:volatile-queue"))
	a.SenderSettleMode, a.Properties = wire.SenderSettleMode(p.IntN(3)), peer.Symbols("paired", true)
	a.Source.Dynamic, a.Source.ExpiryPolicy, a.Target.Dynamic = address == "", "link-detach", address == "" && p.IntN(2) == 0
	return a
}

func (p *player) flow(s *playedSession, l *playedLink) *wire.Flow {
	return &wire.Flow{
		NextIncomingID: wire.Some(s.transfers), IncomingWindow: p.window(), Handle: wire.Some(l.Handle),
		DeliveryCount: wire.Optional[uint32]{Value: l.count, Set: !p.rarely()}, LinkCredit: wire.Some(pick[uint32](p, 0, 1, 2, 5, 20, math.MaxUint32)),
		Drain: p.IntN(4) == 0, Echo: p.IntN(4) == 0,
	}
}

// sendChanged sends a frame in which one byte is wrong. It names nothing that is in the ledger.
func (p *player) sendChanged(s *playedSession, handle uint32) {
	attach := p.uncheckedAttach()
	attach.Handle = 9
	body := pick[wire.Performative](p, &attach, p.flow(s, &playedLink{Attach: wire.Attach{Handle: handle}}),
		&wire.Transfer{Handle: handle, DeliveryID: wire.Some[uint32](0x7f7f7f7f), Aborted: p.rarely()}).Append(nil)
	body[p.IntN(len(body))] ^= 1 << p.IntN(8)
	p.conn.Raw(peer.RawFrame(s.channel, body...))
}

// transaction returns the id of a transaction that was open not long ago, or nil.
func (p *player) transaction(s *playedSession) []byte {
	if len(s.transactions) == 0 {
		return nil
	}
	return pick(p, s.transactions...)
}

func (p *player) settle(s *playedSession) {
	if len(s.deliveries) == 0 {
		return
	}
	i := p.IntN(len(s.deliveries))
	delivery := s.deliveries[i]
	s.deliveries = slices.Delete(s.deliveries, i, i+1)
	d := &wire.Disposition{Role: wire.Receiver, First: delivery.id, Settled: p.IntN(4) > 0}
	d.State = pick(p, accepted, accepted, rejected, released, failed, wire.State{}, wire.State{Code: wire.CodeModified, Annotations: wire.Encode(peer.Symbols("x-a", 1.5))})
	if d.State.Code == wire.CodeAccepted {
		p.consumed[delivery.body] = true
	} else if p.IntN(3) == 0 {
		d.First, d.Last = d.First-p.Uint32N(3), wire.Some(d.First+pick[uint32](p, 1, 5, math.MaxInt32, math.MaxUint32))
	}
	if p.IntN(3) == 0 {
		d.State.TxnID = p.transaction(s)
	}
	p.conn.Send(s.channel, d)
}

// transfer sends a message in one to three frames.
func (p *player) transfer(s *playedSession, l *playedLink, txn, message []byte, aborted bool, onAccept func(wire.State)) {
	p.nextID++
	p.onAccept[p.nextID] = onAccept
	t := wire.Transfer{
		Handle: l.Handle, DeliveryID: wire.Some(p.nextID), DeliveryTag: []byte{1}, State: wire.State{TxnID: txn},
		Settled: wire.Some(l.SenderSettleMode == wire.Settled || p.rarely()),
	}
	for left := p.IntN(3); left >= 0; left-- {
		n := len(message) / (left + 1)
		t.More, t.Aborted = left > 0, left == 0 && aborted
		p.conn.Raw(peer.RawFrame(s.channel, append(t.Append(nil), message[:n]...)...))
		message = message[n:]
	}
}

func (p *player) publish(s *playedSession, l *playedLink) {
	body := fmt.Sprint(p.seed, "/", p.nextID, "/", strings.Repeat("x", pick(p, 0, 0, 0, 0, 700, 700, 3000)))
	message, aborted := with("odd", p.nextID%2 == 1, body), p.rarely()
	if address := l.Target.Address; address != "/queues/classic" && address != "/queues/quorum" {
		p.transfer(s, l, nil, pick(p, message, addressed("/queues/scratch"), peer.Request("id", "GET", q, nil), make([]byte, 5000)), aborted, nil)
		return
	}
	var txn []byte
	if p.IntN(2) == 0 {
		txn = p.transaction(s)
	}
	if aborted || txn != nil {
		p.forbidden[body] = true
	}
	if !aborted {
		p.staged[string(txn)] = append(p.staged[string(txn)], body)
	}
	p.transfer(s, l, txn, message, aborted, func(wire.State) {
		if p.taken[string(txn)] = append(p.taken[string(txn)], body); txn == nil {
			p.owed[body] = true
		}
	})
}

func (p *player) control(s *playedSession, l *playedLink) {
	txn := p.transaction(s)
	if txn == nil || p.IntN(2) == 0 {
		p.transfer(s, l, nil, (&wire.Control{Code: wire.CodeDeclare}).Append(nil), false, func(state wire.State) {
			s.transactions = append(s.transactions, state.TxnID)
		})
		return
	}
	if !p.rarely() {
		s.transactions = slices.DeleteFunc(s.transactions, func(id []byte) bool { return bytes.Equal(id, txn) })
	}
	discharge := wire.Control{Code: wire.CodeDischarge, TxnID: txn, Fail: p.IntN(3) == 0}
	if discharge.Fail {
		p.transfer(s, l, nil, discharge.Append(nil), false, nil)
		return
	}
	for _, body := range p.staged[string(txn)] {
		delete(p.forbidden, body)
	}
	p.transfer(s, l, nil, discharge.Append(nil), false, func(wire.State) {
		for _, body := range p.taken[string(txn)] {
			p.owed[body] = true
		}
	})
}
