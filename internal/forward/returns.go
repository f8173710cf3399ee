package forward

import (
	"errors"
	"fmt"
	"hash/maphash"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// ErrUnroutable matches the refusal of a mandatory message that the broker has returned.
var ErrUnroutable = errors.New("a message reached no queue")

// returns finds out which publishes came back. A broker returns a message without its number, and then confirms it like any other.
//
// So each publish is remembered by a hash of its keys and body; brokers may change the headers. A return counts for every unconfirmed
// publish with its hash. Taking only one of them for it could lose a message, while this can only send one twice.
type returns struct {
	seed maphash.Seed

	// Owned by the goroutine that reads the connection.
	hash   maphash.Hash // of the message that is coming back
	reason error        // why it does; nil if none is

	mu struct { // taken before the pump's
		sync.Mutex
		floor   uint64    // the publishes up to this one have an outcome
		skipped int       // entries at the start of pending that are not needed any more
		pending []publish // those after floor
	}
}

type publish struct {
	hash     uint64
	settled  bool
	returned error
}

// expect remembers the next publish.
func (r *returns) expect(m *Message) {
	var hash maphash.Hash
	r.start(&hash, m.Keys)
	_, _ = hash.Write(m.Body) // it never fails
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.mu.skipped > len(r.mu.pending)/2 {
		r.mu.pending, r.mu.skipped = slices.Delete(r.mu.pending, 0, r.mu.skipped), 0
	}
	r.mu.pending = append(r.mu.pending, publish{hash: hash.Sum64()})
}

func (r *returns) start(hash *maphash.Hash, keys amqp.Keys) {
	exchange, key := keys.Split()
	hash.SetSeed(r.seed)
	_, _ = hash.Write(exchange)
	_, _ = hash.Write(key)
}

// begin takes a basic.return.
func (r *returns) begin(keys amqp.Keys, code amqp.ReplyCode, text string) {
	r.mu.Lock()
	r.matchLocked()
	r.mu.Unlock()
	r.start(&r.hash, keys)
	r.reason = fmt.Errorf("%w: exchange %q, routing key %q (%d %s)", ErrUnroutable, keys.Exchange(), keys.RoutingKey(), code, text)
}

// add takes a part of the returned body.
func (r *returns) add(part []byte) { _, _ = r.hash.Write(part) }

// matchLocked marks the publishes that the last return may stand for. If none looks like it, that is all of them.
func (r *returns) matchLocked() {
	if r.reason == nil {
		return
	}
	hash, pending := r.hash.Sum64(), r.mu.pending[r.mu.skipped:]
	known := slices.ContainsFunc(pending, func(p publish) bool { return !p.settled && p.hash == hash })
	for i := range pending {
		if p := &pending[i]; p.hash == hash || !known {
			p.returned = r.reason
		}
	}
	r.reason = nil
}

// settle forgets the publishes from first to last, and reports those that came back as refused.
func (r *returns) settle(first, last uint64, feedback Feedback) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.matchLocked()
	floor, pending := r.mu.floor, r.mu.pending[r.mu.skipped:]
	for n := max(first, floor+1); n <= min(last, floor+uint64(len(pending))); n++ {
		p := &pending[n-floor-1]
		if !p.settled && p.returned != nil {
			feedback.Settle(n, n, p.returned)
		}
		p.settled = true
	}
	for ; len(pending) > 0 && pending[0].settled; pending = pending[1:] {
		r.mu.floor++
		r.mu.skipped++
	}
}
