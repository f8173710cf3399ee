package topology

import (
	"sync"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// MaxSearches is how many searches of the log the clients of a virtual host may have asked for at once. One runs; the others wait.
const MaxSearches = 128

// searches lets each virtual host have one search at a time. A host with many then delays checkpoints and other hosts by only one.
type searches struct {
	mu     sync.Mutex // a leaf
	byHost map[*state.Host]*searchLine
}

type searchLine struct {
	turn   sync.Mutex // held during a search; taken before all other locks
	length int        // guarded by searches.mu
}

// awaitTurn waits until the host's earlier searches have ended. Errors are *refusal.Error.
func (h *Host) awaitTurn() (end func(), err error) {
	s := &h.of.searches
	s.mu.Lock()
	line := s.byHost[h.Host]
	if line == nil {
		line = new(searchLine)
		s.byHost[h.Host] = line
	}
	if line.length == MaxSearches {
		s.mu.Unlock()
		return nil, refusal.AtLimit(refusal.Precondition, "vhost '%s' has reached its limit of %d concurrent backfills; try again later", h.Name, MaxSearches)
	}
	line.length++
	s.mu.Unlock()

	line.turn.Lock()
	return func() {
		line.turn.Unlock()
		s.mu.Lock()
		defer s.mu.Unlock()
		if line.length--; line.length == 0 {
			delete(s.byHost, h.Host)
		}
	}, nil
}

// meteredHistory is the history for a search that an ordinary client has asked for.
func (h *Host) meteredHistory(meter *past.Meter) past.History {
	history := h.history()
	history.Meter = meter
	return history
}
