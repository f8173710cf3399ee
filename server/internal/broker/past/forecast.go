package past

import (
	"errors"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Forecast says what a queue's rules would do at once to restored messages.
type Forecast struct {
	Staying      int
	StayingBytes int64
	// The TTL of the Expired messages is over, the Replaced ones have a newer last value, and the length limits have NoRoom for the rest.
	Expired, Replaced, NoRoom int
	// Stale counts the expired messages of a target that SkipsExpired. Parked counts those of Staying that are parked because they expire.
	Stale, Parked int
	// Of the messages that the queue has already, restored last values replace Superseded, and the length limits drop Displaced.
	Superseded, Displaced int
	// LetterExchange gets the dead letters of the messages that expire or are dropped. It is nil if there are none.
	LetterExchange *string

	unfit roaring64.Bitmap // those that are stale, are replaced or have no room
}

// Target is the queue of a restore.
type Target struct {
	Queue *queue.Queue // nil if it is yet to be declared
	Rules queue.Rules
	Now   int64 // in ms

	SkipsExpired bool // expired messages are left out
	OldestFirst  bool // the oldest messages get the room, and none overtakes another
	Displaces    bool // all messages enter, and the length limits apply afterwards
	Cut          *Cut // of a seek, which removes the older messages
}

// byPrecedence yields messages in the order in which they get room.
func (t *Target) byPrecedence(messages *state.Messages) iter.Seq[segment.Restored] {
	if t.OldestFirst {
		return messages.All
	}
	return func(yield func(segment.Restored) bool) {
		var some []segment.Restored
		for _, list := range slices.Backward(messages.Lists) {
			some = slices.AppendSeq(some[:0], list.All)
			for _, m := range slices.Backward(some) {
				if !yield(m) {
					return
				}
			}
		}
	}
}

// Forecast applies a target's rules to messages. By default the newest get the room that is left, as in a queue that drops its head.
func (h History) Forecast(t Target, messages *state.Messages) (*Forecast, error) {
	values, err := h.lastValues(t)
	if err != nil {
		return nil, err
	}
	defer values.view.Release()
	room := h.roomOf(t)
	displaced, err := room.displace(h, messages)
	if err != nil {
		return nil, err
	}
	room.messages, room.bytes = room.messages-displaced.Messages, room.bytes-displaced.Bytes
	f, expired := &Forecast{Displaced: displaced.Messages}, t.Rules.ExpiredBy(t.Now, t.Queue)
	var m segment.Restored // escapes, so there is only one
	for m = range values.preloading(t.byPrecedence(messages)) {
		over, replaced := expired(&m), false
		if over && t.SkipsExpired {
			f.Stale++
			f.unfit.Add(uint64(m.LSN))
			continue
		}
		if m.Due <= t.Now {
			if replaced, err = values.add(m.LSN); err != nil {
				return nil, err
			}
		}
		switch {
		case replaced:
			f.Replaced++
			f.unfit.Add(uint64(m.LSN))
		case !room.take(&m):
			f.NoRoom++
			f.unfit.Add(uint64(m.LSN))
		case over && !t.Rules.ParksRestored(&m):
			f.Expired++
		default:
			f.Staying += 1 + int(m.More)
			f.StayingBytes += int64(m.Size)
			if over {
				f.Parked++
			}
		}
	}
	f.Superseded = values.superseded(&f.unfit)
	if t.Rules.DeadLetters && (f.Expired > 0 || t.Displaces && f.NoRoom+f.Displaced > 0) {
		f.LetterExchange = &t.Rules.DeadLetterExchange
	}
	return f, nil
}

// LeaveOut removes the messages that are stale, would be replaced or have no room.
func (f *Forecast) LeaveOut(messages *state.Messages) {
	if !f.unfit.IsEmpty() {
		messages.Edit(func(m *segment.Restored) bool { return !f.unfit.Contains(uint64(m.LSN)) })
	}
}

// room is the length of a target, as it grows by a restore.
type room struct {
	Target
	messages int
	bytes    int64
	closed   bool // a message waits for room, and later ones must not overtake it
}

func (h History) roomOf(t Target) *room {
	r := &room{Target: t}
	if t.Queue != nil {
		h.Host.LockQueues()
		defer h.Host.UnlockQuiet()
		r.messages, r.bytes = t.Queue.Limits().Length()
	}
	return r
}

// take adds a message if it fits.
func (r *room) take(m *segment.Restored) bool {
	if !r.Rules.Limits(m, r.Now) {
		return true
	}
	fits := !r.closed && r.Rules.Allows(r.messages+1, r.bytes+int64(m.Size))
	if fits {
		r.messages, r.bytes = r.messages+1, r.bytes+int64(m.Size)
	} else if r.OldestFirst && r.Rules.Allows(1, int64(m.Size)) { // a message that can never fit holds up no others
		r.closed = true
	}
	return fits
}

// lastValues has the newest message of each last-value key. It reads the keys from the log, because the index learns some of them late.
type lastValues struct {
	view   *wal.View
	header string // empty if the queue has no such key
	newest map[queue.Key]segment.LSN
	queued map[queue.Key]segment.LSN // newest before the restore
}

// lastValues returns those of a target's ready messages. The caller releases the view.
func (h History) lastValues(t Target) (*lastValues, error) {
	v := &lastValues{view: h.Log.NewView(), header: t.Rules.LastValueHeader(), newest: make(map[queue.Key]segment.LSN)}
	if v.header == "" || t.Queue == nil {
		return v, nil
	}
	ready, err := t.ready(h)
	if err != nil {
		return nil, err
	}
	defer v.view.Release()
	upcoming := lookAhead(v.view, func(yield func(segment.LSN) bool) {
		for it := ready.Iterator(); it.HasNext() && yield(segment.LSN(it.Next())); {
		}
	}, func(lsn segment.LSN) segment.LSN { return lsn })
	for lsn := range upcoming {
		if _, err := v.add(lsn); err != nil && !errors.Is(err, segment.ErrCorrupt) { // a damaged message has no key
			return nil, err
		}
	}
	v.queued = maps.Clone(v.newest)
	return v, nil
}

// preloading has the records of messages read in batches, if their keys are needed.
func (v *lastValues) preloading(messages iter.Seq[segment.Restored]) iter.Seq[segment.Restored] {
	if v.header == "" {
		return messages
	}
	return lookAhead(v.view, messages, restoredRecord)
}

// superseded counts the queued messages that restored ones replace.
func (v *lastValues) superseded(leftOut *roaring64.Bitmap) (n int) {
	for key, lsn := range v.queued {
		if newest := v.newest[key]; newest != lsn && !leftOut.Contains(uint64(newest)) {
			n++
		}
	}
	return n
}

// add adds a message, and reports whether a newer one has its key.
func (v *lastValues) add(lsn segment.LSN) (replaced bool, err error) {
	if v.header == "" {
		return false, nil
	}
	err = v.view.Read(lsn, func(r segment.Record) error {
		if key := state.KeyOf(r, v.header); key != queue.NoKey {
			replaced, v.newest[key] = v.newest[key] > lsn, max(v.newest[key], lsn)
		}
		return nil
	})
	if err != nil {
		return false, fmt.Errorf("last-value key of record %d: %w", lsn, err)
	}
	return replaced, nil
}
