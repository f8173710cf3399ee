package past

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The record of a purge or a deletion lists its messages. One pass over the log finds those of any number of such losses.

// removalSearch collects the messages of one of them.
type removalSearch struct {
	*Lost
	removal    *queue.Removal
	repeats    *repeats
	restorable func(*published) bool
	strict     bool        // too many messages are an error; otherwise they count as missing
	seen       segment.LSN // the last message that was offered
}

// exactRun is a part of a removal whose messages need not name the queue.
type exactRun struct {
	segment.Range
	search *removalSearch
}

// LostTogether is [History.Lost] for many purges and deletions, in log order. Messages that cannot be restored count as missing.
func LostTogether(h History, losses []*Loss) ([]*Lost, error) {
	if len(losses) == 0 {
		return nil, nil
	}
	searches, err := lostInRemovals(h, losses, false)
	all := make([]*Lost, len(searches))
	for i, s := range searches {
		all[i] = s.Lost
	}
	return all, err
}

func lostInRemovals(h History, losses []*Loss, strict bool) ([]*removalSearch, error) {
	searches, results, first := make([]*removalSearch, len(losses)), make([]*Lost, len(losses)), ^segment.LSN(0)
	for i, l := range losses {
		if id, ok := h.Host.Branches.Accepting(l.Queue.ID); ok && l.Kind == Deletion { // its outcome says which messages were lost
			return nil, refusal.Errorf(refusal.Precondition,
				"%s cannot be undone yet: the prepared transaction %s has acknowledged some of its messages; commit it or roll it back first", l, id)
		}
		removal, err := queue.DecodeRemoval(l.removal)
		if err != nil {
			return nil, err
		}
		removal.MinPriority = policy.MinPriority(l.Queue.Arguments)
		results[i], first = &Lost{of: l, Missing: removal.Messages}, min(first, removal.First())
		searches[i] = &removalSearch{Lost: results[i], removal: removal, strict: strict}
	}
	repeats, err := findRepeats(h, first, losses[0].Records.From, results...)
	if err != nil {
		return nil, err
	}
	for i, s := range searches {
		s.repeats, s.restorable = repeats[i], h.restorable(s.of, s.Into)
	}
	if err = messagesOrErased(h, first, losses[len(losses)-1].Records.To, dispatcher(searches)); err == nil {
		err = addStranded(h, searches)
	}
	for _, s := range searches {
		s.Partial = s.Missing > 0
	}
	return searches, err
}

// dispatcher returns a function that offers each message, in log order, to the searches that may want it.
func dispatcher(searches []*removalSearch) func(*published) error {
	byQueue := make(map[segment.QueueID][]*removalSearch)
	var ahead, open []exactRun
	for _, s := range searches {
		byQueue[s.of.Queue.ID] = append(byQueue[s.of.Queue.ID], s)
		for run := range s.removal.Runs {
			if run.From <= s.removal.ExactTo() {
				ahead = append(ahead, exactRun{segment.Range{From: run.From, To: min(run.To, s.removal.ExactTo())}, s})
			}
		}
	}
	slices.SortFunc(ahead, func(a, b exactRun) int { return cmp.Compare(a.From, b.From) })
	return func(p *published) (err error) {
		for _, id := range p.queues {
			for _, s := range byQueue[id] {
				err = cmp.Or(err, s.offer(p, true))
			}
		}
		for len(ahead) > 0 && ahead[0].From <= p.LSN {
			open, ahead = append(open, ahead[0]), ahead[1:]
		}
		open = slices.DeleteFunc(open, func(run exactRun) bool { return run.To < p.LSN })
		for _, run := range open {
			err = cmp.Or(err, run.search.offer(p, false))
		}
		return err
	}
}

// offer takes a message if it belongs to the loss. routed says that its record names the queue.
func (s *removalSearch) offer(p *published, routed bool) error {
	l := s.of
	if p.LSN <= s.seen || p.LSN > l.Records.To || !s.restorable(p) {
		return nil
	}
	s.seen = p.LSN
	has, delivered := s.removal.Has(&p.Restored, routed)
	if late := routed && p.LSN > s.removal.AsOf && l.Kind == Deletion; !has && !late || s.Records == MaxMessages && !s.strict {
		return nil
	}
	if has {
		s.Missing -= 1 + int(p.More)
	}
	if acked := s.repeats.ackedLate[l.Queue.ID]; l.Kind == Deletion && acked != nil && acked.Contains(uint64(p.LSN)) {
		return nil
	}
	return s.take(p, has && (delivered || !routed)) // a restored message may have been delivered by a queue that this one continues
}

// take adds a message, and leaves p as it was for the other searches.
func (s *removalSearch) take(p *published, redelivered bool) error {
	original := p.Restored
	p.Redelivered = redelivered
	err := s.add(p, s.repeats)
	p.Restored = original
	return err
}
