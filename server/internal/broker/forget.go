package broker

import (
	"math"
	"time"

	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Some notices for operators quote a message, or name something that may have ended. They are only in the leader's memory, and each must
// obey the two functions below, or [Broker.MayQuote]. Whatever can keep a record's number instead of its text needs neither.

// forgetErased removes what notices may quote of the messages that the log has just hidden.
func (b *Broker) forgetErased() {
	for vh := range b.hosts {
		vh.forgetErasedKeys()
		vh.Windows.ForgetProducers(math.MaxInt64) // they come from duplicates, which the log does not have
	}
}

// forgetOverdue removes the notices and the names of stream publishers that are older than Config.MaxHistoryTime.
func (b *Broker) forgetOverdue() {
	before := b.Now() - b.cfg.MaxHistoryTime.Milliseconds()
	b.logins.forget(before)
	for vh := range b.hosts {
		vh.ForgetNotices(before)
		vh.unroutables.forget(func(u *Unroutable) bool { return u.Last < before })
		vh.forgetOverduePublishers()
	}
}

// MayQuote reports whether a text that was made at a time may still show a part of a message. None may during an erasure, which lasts
// for as long as a consumer, such as a bridge, has one of its messages.
func (b *Broker) MayQuote(made time.Time) bool {
	if len(b.state.History().Erasures) > 0 {
		return false
	}
	erased, bound := b.erasedAt.Load(), b.cfg.MaxHistoryTime
	return (erased == nil || made.After(*erased)) && (bound == 0 || time.Since(made) <= bound)
}

// forgetOverduePublishers forgets the named publishers whose messages have all left their stream, and were in expired files.
func (vh *VHost) forgetOverduePublishers() {
	var streams []*queue.Queue
	for q := range vh.QueuesInTurn {
		if q.Stream && q.AsStream().State().Sequences.Len() > 0 {
			streams = append(streams, q)
		}
	}
	for _, q := range streams {
		now := q.AsStream().State()
		left := now.After
		if now.Cold != nil {
			left = min(left, now.Cold.First.Record)
		}
		from := min(left+1, vh.History().Bound.Expired)
		if from > now.Sequences.From() && now.Sequences.HasBefore(from) && !vh.broker.handover.begun.Load() {
			_ = state.NoteStream(vh.broker.term, vh.Host.Host, q, &queue.StreamState{Sequences: queue.SequencesFrom(from)}) // the next round tries again
		}
	}
}
