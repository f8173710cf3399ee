package dedup

import (
	"encoding/binary"
	"fmt"
	"math"
	"slices"

	"github.com/millrace-mq/millrace/internal/wire/uvarint"
	"github.com/millrace-mq/millrace/segment"
)

// Record holds the keys that one batch adds to one window. docs/spec/format.md has its encoding.
type Record struct {
	Rule     Rule
	Scope    segment.QueueID // the queue, or the holding queue of the exchange
	Lifetime int64           // of the keys, with ByMessageID and ByProducer
	Keys     []Key           // with ByProducer, all have the same fingerprint

	// With ByProducer, a record may repeat what earlier ones said. Seen then holds their sequence numbers, and Replaces is the last of them.
	Seen     []Span
	Replaces segment.LSN
}

// Span is the sequence numbers From to To, both included.
type Span struct{ From, To int64 }

// Logged reports whether the record belongs in the log: it does unless all its keys are transient.
func (r *Record) Logged() bool {
	return slices.ContainsFunc(r.Keys, func(k Key) bool { return !k.Transient })
}

// AppendTo encodes a record that is Logged, without its transient keys.
func (r *Record) AppendTo(dst []byte) []byte {
	dst = append(dst, byte(r.Rule))
	dst = binary.AppendUvarint(dst, uint64(r.Scope))
	dst = binary.AppendUvarint(dst, uint64(r.Lifetime))
	if r.Rule == ByProducer {
		return r.appendSequences(dst)
	}
	for i := range r.Keys {
		k := &r.Keys[i]
		if k.Transient {
			continue
		}
		dst = append(dst, k.Fingerprint[:]...)
		switch r.Rule {
		case ByCachedHeader:
			dst = binary.AppendUvarint(dst, uint64(k.Value))
		case ByQueuedHeader:
			dst = binary.AppendUvarint(dst, uint64(k.Distance))
		}
	}
	return dst
}

func (r *Record) appendSequences(dst []byte) []byte {
	dst = append(dst, r.Keys[0].Fingerprint[:]...)
	dst = binary.AppendUvarint(dst, uint64(r.Replaces))
	appendSpan := func(s Span) {
		dst = binary.AppendUvarint(binary.AppendUvarint(dst, uint64(s.From)), uint64(s.To-s.From))
	}
	for _, s := range r.Seen {
		appendSpan(s)
	}
	run := Span{-1, -1}
	for _, k := range r.Keys {
		switch {
		case k.Transient:
		case run.From < 0:
			run = Span{k.Value, k.Value}
		case k.Value-1 == run.To:
			run.To++
		default:
			appendSpan(run)
			run = Span{k.Value, k.Value}
		}
	}
	appendSpan(run)
	return dst
}

// Decode replaces the record by an encoded one, and reuses its memory. Errors match segment.ErrCorrupt.
func (r *Record) Decode(data []byte) error {
	d := decoder{uvarint.Reader{Rest: data}}
	*r = Record{Keys: r.Keys[:0], Seen: r.Seen[:0]}
	r.Rule, r.Scope, r.Lifetime = Rule(d.number(int64(ByProducer))), segment.QueueID(d.number(math.MaxInt64)), d.number(maxLifetime)
	if r.Rule == ByProducer {
		name := d.fingerprint()
		r.Replaces = segment.LSN(d.number(math.MaxInt64))
		for len(d.Rest) > 0 {
			from := d.number(math.MaxInt64)
			r.Seen = append(r.Seen, Span{from, from + d.number(math.MaxInt64-from)})
		}
		if len(r.Seen) > 0 {
			r.Keys = append(r.Keys, Key{Fingerprint: name, Value: r.Seen[len(r.Seen)-1].To})
		}
	}
	for len(d.Rest) > 0 {
		k := Key{Fingerprint: d.fingerprint()}
		switch r.Rule {
		case ByCachedHeader:
			k.Value = d.number(maxLifetime)
		case ByQueuedHeader:
			k.Distance = uint32(d.number(math.MaxUint32))
		}
		r.Keys = append(r.Keys, k)
	}
	if d.Failed() || r.Rule == 0 || len(r.Keys) == 0 {
		return fmt.Errorf("deduplication keys: %w", segment.ErrCorrupt)
	}
	return nil
}

// maxLifetime keeps sums of times from overflowing. It is far above what a broker accepts.
const maxLifetime = 1 << 48

type decoder struct{ uvarint.Reader }

func (d *decoder) number(limit int64) int64 { return int64(d.Number(uint64(limit))) }

func (d *decoder) fingerprint() (f Fingerprint) {
	if len(d.Rest) < len(f) {
		d.Fail()
		return f
	}
	d.Rest = d.Rest[copy(f[:], d.Rest):]
	return f
}
