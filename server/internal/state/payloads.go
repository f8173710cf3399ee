package state

import (
	"encoding/binary"
	"fmt"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
)

// payloadBytes is the approximate size of one snapshot record.
const payloadBytes = 64 << 10

// Each record of a long snapshot holds at least 1/payloadShare of the bytes before it. That keeps the records few, which matters because a
// snapshot written ahead still needs work for each record under the append lock.
const payloadShare = 32

// Payloads calls yield with the payloads of the view's snapshot records. Each is a series of entries (see [schema.CutEntry]) and is valid
// until the next call.
func (v *View) Payloads(yield func(payload []byte)) {
	chunk, total := make([]byte, 0, payloadBytes+payloadBytes/4), 0
	end := func() {
		if len(chunk) >= max(payloadBytes, total/payloadShare) {
			total += len(chunk)
			yield(chunk)
			chunk = chunk[:0]
		}
	}
	if v.used != (Used{}) || len(v.keeping) > 0 || len(v.erased) > 0 || !v.history.isZero() {
		chunk = appendEntry(chunk, v.used.appendTo)
	}
	for _, c := range v.keeping { // before the holding queues: see applyDeclareHolding
		chunk = appendEntry(chunk, encodeKeeping(c))
	}
	for c := range v.access.Changes() { // the virtual hosts come first
		chunk = appendTable(chunk, access.Encode(c))
		end()
	}
	put := func(c *Change) {
		chunk = appendEntry(chunk, c.AppendTo)
		end()
	}
	for i := range v.Hosts {
		h := &v.Hosts[i]
		for _, operator := range []bool{false, true} { // before what they apply to: see applyPolicy
			for _, p := range h.policies.List(operator) {
				put(&Change{Op: schema.PutPolicy, VHost: h.ID, Policy: p})
			}
		}
		for x := range h.router.Exchanges() {
			if !predeclared(x.Name) {
				put(&Change{Op: schema.DeclareExchange, VHost: h.ID, Exchange: x})
			}
		}
		for key, q := range h.holding {
			optIn := key == branchesKey && h.branchesOptIn || key == keysKey && h.keysOptIn
			put(&Change{Op: schema.DeclareHolding, VHost: h.ID, holds: key.Purpose, optIn: optIn, Queue: q.Declaration})
		}
		for _, q := range h.router.Queues() {
			untimed, earlier := h.staleRules || q.Untimed(), q.EarlierTTLs()
			if h.staleRules {
				earlier = q.EarlierTTLsBefore(h.lastPolicy)
			}
			put(&Change{
				Op: schema.DeclareQueue, VHost: h.ID, Queue: q.Declaration,
				horizon: q.Horizon().Logged(), gaps: q.Horizon().LoggedGaps(), untimed: untimed, earlierTTLs: earlier, paused: q.Paused(),
			})
			if at := q.Restores().Last(); at != 0 {
				restore := &Restore{At: at, Predecessors: q.Restores().Predecessors(), Renewal: q.Restores().Renewal()}
				put(&Change{Op: schema.RestoreQueue, VHost: h.ID, Queue: q.Declaration, Restore: restore})
			}
			if q.Stream {
				chunk = appendStreamEntry(chunk, h.ID, q, 0)
				end()
			}
		}
		for b := range h.router.Bindings() {
			put(&Change{Op: schema.Bind, VHost: h.ID, Binding: b})
		}
	}
	for some, rest := v.erased.Split(payloadBytes); len(some) > 0; some, rest = rest.Split(payloadBytes) {
		chunk = appendEntry(chunk, encodeErased(some))
		end()
	}
	if !v.history.isZero() {
		chunk = appendEntry(chunk, v.history.appendTo)
	}
	if len(chunk) > 0 {
		yield(chunk)
	}
}

// appendEntry appends a snapshot entry: a length, followed by what encode appends.
func appendEntry(dst []byte, encode func(dst []byte) []byte) []byte {
	start := len(dst)
	dst = encode(append(dst, 0, 0, 0, 0))
	binary.LittleEndian.PutUint32(dst[start:], uint32(len(dst)-start-4))
	return dst
}

func appendTable(dst []byte, t amqp.Table) []byte {
	return appendEntry(dst, func(dst []byte) []byte { return append(dst, t.Raw()...) })
}

// EachChange yields the changes in a record of a topology snapshot.
func EachChange(payload []byte, yield func(entry []byte) error) error {
	for len(payload) > 0 {
		entry, rest, ok := schema.CutEntry(payload)
		if !ok {
			return fmt.Errorf("topology snapshot: %w", segment.ErrCorrupt)
		}
		if err := yield(entry); err != nil {
			return err
		}
		payload = rest
	}
	return nil
}
