package ldapauth

import (
	"sync"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// maxProbes is how many logins may wait for the directory during an outage. The others fail at once, so that they do not fill the
// broker's places for pending logins and keep its own users out.
const maxProbes = 16

// health remembers whether the last login got an answer. It is safe for concurrent use.
type health struct {
	mu      sync.Mutex
	outage  access.Outage // zero while the directory answers
	pending int
}

// begin admits a login, or returns the cause of the outage. An outage counts for a time after its last failure. end must follow an admission.
func (h *health) begin(now time.Time, countsFor time.Duration) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.pending >= maxProbes && now.Sub(h.outage.Last) < countsFor {
		return h.outage.Cause
	}
	h.pending++
	return nil
}

// end notes why no server has answered a login, or nil if one has.
func (h *health) end(now time.Time, cause error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.pending--
	switch {
	case cause == nil:
		h.outage = access.Outage{}
	case h.outage.Cause == nil:
		h.outage = access.Outage{Since: now, Last: now, Cause: cause}
	default:
		h.outage.Last, h.outage.Cause = now, cause
	}
}

// Outage returns the current outage, for [access.Control.Outages].
func (b *Backend) Outage() access.Outage {
	b.health.mu.Lock()
	defer b.health.mu.Unlock()
	return b.health.outage
}
