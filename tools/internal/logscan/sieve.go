package logscan

import (
	"bytes"
	"context"
	"slices"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/selection"
	"github.com/millrace-mq/millrace/wal"
)

// sieve is one worker of a [Scan]. Its verdict Matches says that a record has the term, and has passed the [selection.ContentTest].
type sieve struct {
	// Shared, and only read.
	ctx         context.Context
	from        segment.LSN
	readable    map[segment.QueueID]bool // nil is all
	otherQueues map[segment.QueueID]bool // those that --queue does not select
	restores    *Restores
	only        *roaring64.Bitmap
	copies      bool

	content *selection.ContentTest // may be nil
	term    Term                   // nil except in a search
	label   Labeller               // may be nil
	bundles message.Unbundler
	publish segment.Publish // a local one would be allocated
}

// TestBytes implements [wal.Sieve].
func (s *sieve) TestBytes(r segment.Record) wal.Verdict {
	drop := s.term != nil && s.readable == nil && s.only == nil && s.term.Excludes(r)
	return wal.Verdict{Tested: true, Drop: drop, Messages: 1}
}

// Test implements [wal.Sieve].
func (s *sieve) Test(r segment.Record, queues []segment.QueueID) wal.Verdict {
	lsn, v := r.LSN(), wal.Verdict{Tested: true, Drop: true}
	if s.copies && OriginalOf(r) != 0 || s.ctx.Err() != nil {
		return wal.Verdict{}
	}
	hidden, unselected := s.excludes(queues, lsn, lsn)
	if unselected {
		p, _ := r.Publish() // a malformed one has no keys
		unselected = !mayBeBranchRecord(p.Keys)
	}
	// No hidden message is tested, so that the duration of a command reveals nothing about its content.
	if hidden || lsn < s.from || s.only != nil && !s.only.Contains(uint64(lsn)) || unselected && s.term == nil {
		return v
	}
	if !r.IsBundle() {
		s.testMessage(r, unselected, &v)
		return v
	}
	if err := s.bundles.Each(r, func(m segment.Record) bool {
		s.testMessage(m, unselected || !v.Drop, &v)
		return v.Drop || s.term != nil // a search counts them all
	}); err != nil {
		v.Drop = false // the Reader reports the fault
	}
	v.Matches = false // only one of its messages is known to
	return v
}

// testMessage adds a message to the verdict on its record.
func (s *sieve) testMessage(r segment.Record, onlyCount bool, v *wal.Verdict) {
	var err error
	if s.publish, err = r.Publish(); err != nil {
		return
	}
	v.Messages++
	if onlyCount {
		return
	}
	if s.term != nil && !s.term.In(&s.publish, r.Flags()) {
		v.Drop = s.term.Failure() == "" // a search counts the bodies that it could not decode
		return
	}
	// The Filter gets a cleaned copy of a message with private headers, and the held message of a transaction.
	if s.content == nil || s.readable != nil && r.Flags()&privateFlags != 0 || mayBeBranchRecord(s.publish.Keys) {
		v.Drop = false
		return
	}
	passes, certain := s.content.Test(r, &s.publish)
	v.Drop, v.Matches = certain && !passes, certain && passes
	if v.Matches && s.label != nil {
		v.Label = s.label(&s.publish, r.Flags())
	}
}

// excludes reports whether the user may not read, and whether --queue does not select, the messages of a range that went to these queues.
func (s *sieve) excludes(queues []segment.QueueID, from, to segment.LSN) (hidden, unselected bool) {
	hidden = s.readable != nil && !slices.ContainsFunc(queues, func(id segment.QueueID) bool { return s.readable[id.Plain()] })
	unselected = len(s.otherQueues) > 0 && !slices.ContainsFunc(queues, func(id segment.QueueID) bool { return !s.otherQueues[id.Plain()] })
	if (hidden || unselected) && s.restores.hasAny(from, to) {
		return false, false
	}
	return hidden, unselected
}

// SamplesBlocks implements [wal.Sieve].
func (s *sieve) SamplesBlocks() bool {
	return !s.copies && s.only == nil && (s.readable != nil || len(s.otherQueues) > 0 || s.rejectsAll())
}

func (s *sieve) rejectsAll() bool { return s.content != nil && s.term == nil && s.content.RejectsAll() }

// TestBlock implements [wal.Sieve].
func (s *sieve) TestBlock(first segment.Record, last segment.LSN, queues []segment.QueueID) wal.Verdict {
	hidden, unselected := s.excludes(queues, first.LSN(), last)
	if hidden {
		return wal.Verdict{Tested: true, Drop: true}
	}
	p, _ := first.Publish() // it has queues, or is kept
	stream, _ := p.StreamOffsets().First()
	if len(queues) == 0 || mayBeBranchRecord(p.Keys) || stream != 0 && s.term != nil { // a search must count the messages of bundles
		return wal.Verdict{}
	}
	return wal.Verdict{Tested: true, Drop: unselected || s.rejectsAll(), Messages: 1}
}

// mayBeBranchRecord reports whether a publish has the exchange and key of a step of a prepared transaction.
func mayBeBranchRecord(keys []byte) bool {
	if len(keys) < 2 || keys[0] != 0 {
		return false
	}
	for kind := range schema.BranchForgotten + 1 {
		if string(keys[2:]) == kind.String() {
			return true
		}
	}
	return false
}

// keepIf is a sieve that needs only the record.
type keepIf func(segment.Record) bool

// TestBytes implements [wal.Sieve].
func (keep keepIf) TestBytes(r segment.Record) wal.Verdict { return wal.Verdict{Drop: !keep(r)} }

// Test implements [wal.Sieve].
func (keepIf) Test(segment.Record, []segment.QueueID) wal.Verdict { return wal.Verdict{} }

// SamplesBlocks implements [wal.Sieve].
func (keepIf) SamplesBlocks() bool { return false }

// TestBlock implements [wal.Sieve].
func (keepIf) TestBlock(segment.Record, segment.LSN, []segment.QueueID) wal.Verdict {
	return wal.Verdict{}
}

func noMessages() wal.Sieve { return keepIf(func(segment.Record) bool { return false }) }

// newExchanges returns a sieve that drops a message if the record just before it has the same virtual host and exchange.
func newExchanges() wal.Sieve {
	var (
		last     segment.LSN
		vhost    uint32
		exchange []byte
	)
	return keepIf(func(r segment.Record) bool {
		p, err := r.Publish()
		if err != nil {
			return true
		}
		name := amqp.Keys(p.Keys).Exchange()
		repeats := r.LSN() == last+1 && r.VHost() == vhost && bytes.Equal(name, exchange)
		last, vhost, exchange = r.LSN(), r.VHost(), append(exchange[:0], name...)
		return !repeats
	})
}
