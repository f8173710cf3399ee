package broker

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/erasure"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// copySearch adds to a set of messages the copies that the end of the log has of them.
type copySearch struct {
	broker *Broker
	found  *erasure.Set
	next   segment.LSN
	counts map[uint32]int // of messages, by the id of their virtual host

	coldHosts  map[uint64]uint32 // see [Eraser.EraseWithCold]
	withErased bool              // it also finds the copies that are hidden already
}

// newCopySearch returns a search for the copies of some messages, from the record next on.
func newCopySearch(b *Broker, listed *erasure.Set, next segment.LSN) *copySearch {
	return &copySearch{broker: b, found: listed, next: next, counts: make(map[uint32]int)}
}

// advance searches up to the present end of the log.
func (s *copySearch) advance() error {
	log := s.broker.log
	cursor, last := log.Cursor(s.next), log.Last()
	defer cursor.Close()
	var copies []segment.Erased
	visit := func(r segment.Record) error {
		p, _ := r.Routed() // other records have no link
		link, _ := p.Link()
		if link.Original == 0 || link.InOtherGroup {
			return nil
		}
		_, ofCopy := slices.BinarySearchFunc(copies, link.Original, func(c segment.Erased, lsn segment.LSN) int { return cmp.Compare(c.LSN, lsn) })
		if ofCopy || s.found.HasOriginal(link) {
			copies = append(copies, segment.Erased{LSN: r.LSN(), Time: r.Time()})
			if len(s.found.Find(r.LSN())) == 0 {
				s.counts[r.VHost()]++
			}
		}
		return nil
	}
	for cursor.LSN() < last && cursor.Next() {
		if kind := cursor.Record().Kind(); kind != segment.KindPublish && (kind != segment.KindErased || !s.withErased) {
			continue
		}
		if err := cursor.Use(visit); err != nil {
			return err
		}
	}
	if err := cursor.Err(); err != nil {
		return fmt.Errorf("search for copies: %w", err)
	}
	if s.next = max(last, cursor.LSN()) + 1; len(copies) > 0 {
		s.found = s.found.With(copies)
	}
	return nil
}

// checkListed refuses a list that a record could not hold, or that does not fit this log: the node that has searched may have had a batch
// that a new leader has replaced.
func (b *Broker) checkListed(listed []segment.Erased) error {
	for i, e := range listed {
		if e.LSN == 0 || e.LSN > b.log.Last() || i > 0 && e.LSN == listed[i-1].LSN {
			return errChanged(e.LSN)
		}
	}
	return nil
}

func errChanged(record segment.LSN) error {
	return refusal.Errorf(refusal.Precondition, "record %d has changed since the search; nothing is erased, so try again", record)
}

// countListed counts the messages that the search starts with, and checks that their records are still the listed ones. Call it before
// advance, which counts the copies.
func (s *copySearch) countListed() error {
	view := s.broker.NewView()
	for _, e := range s.found.All() {
		id := s.coldHosts[uint64(e.LSN)]
		err := view.Read(e.LSN, func(r segment.Record) error {
			if id = r.VHost(); !e.IsAt(r.Time()) {
				return errChanged(e.LSN)
			}
			return nil
		})
		view.Release()
		if err != nil && !errors.Is(err, segment.ErrGone) {
			return err
		}
		if err == nil || e.Time != segment.UnknownTime {
			s.counts[id] += max(len(e.Offsets), 1)
		}
	}
	return nil
}

// countsByHost returns how many of the messages each virtual host has. Those of a deleted host count for the first one.
func (s *copySearch) countsByHost() map[*state.Host]int {
	hosts, counts := s.broker.state.Hosts(), make(map[*state.Host]int)
	if len(hosts) == 0 {
		return counts
	}
	for id, n := range s.counts {
		i := slices.IndexFunc(hosts, func(h *state.Host) bool { return h.ID == id })
		counts[hosts[max(i, 0)]] += n
	}
	if len(counts) == 0 { // an erasure without messages deletes files too, so the audit trail gets it
		counts[hosts[0]] = 0
	}
	return counts
}
