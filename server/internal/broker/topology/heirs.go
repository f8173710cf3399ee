package topology

import (
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// succeeds reports whether an object may take the place of a deleted one of its name, given who declared each. It may if the same user
// declared both, or if the caller or an administrator declared the new one.
func (c *Caller) succeeds(now, before access.Identity) bool {
	return now == before || now == c.Permits.Subject().Identity() || c.administers(now)
}

// administers reports whether a declarer is an administrator. An empty name stands for one, as in a definitions file.
func (c *Caller) administers(id access.Identity) bool {
	if id.Name == "" || id.IsOperator() {
		return true
	}
	user, exists := c.Host.of.Access().UserOf(id)
	return exists && user.MayAdminister()
}

// tenant returns the caller's identity, or the zero value for an administrator.
func (c *Caller) tenant() access.Identity {
	if id := c.Permits.Subject().Identity(); !c.administers(id) {
		return id
	}
	return access.Identity{}
}

// Heirs decides, for one operation, whether queues may have messages that were meant for deleted queues of their names.
type Heirs struct {
	caller    *Caller
	find      func() (*past.Namesakes, error)
	namesakes *past.Namesakes // nil until a message is older than its queue
	meter     past.Meter
}

// Heirs returns a new Heirs, which the caller must close. Its search counts against the virtual host's limits.
func (c *Caller) Heirs() *Heirs {
	heirs := &Heirs{caller: c, meter: past.Meter{Account: c.Host.Memory.Clients}}
	heirs.find = func() (*past.Namesakes, error) {
		end, err := c.Host.awaitTurn()
		if err != nil {
			return nil, err
		}
		defer end()
		return c.Host.meteredHistory(&heirs.meter).Namesakes()
	}
	return heirs
}

// Close releases the memory of the search.
func (h *Heirs) Close() { h.meter.Release() }

// Inherits reports whether a queue may have a message whose record refers to it by name. It may read the log, so no lock may be held.
func (h *Heirs) Inherits(q *queue.Queue, message segment.LSN) (bool, error) {
	if segment.LSN(q.ID) < message {
		return true, nil
	}
	if h.namesakes == nil {
		found, err := h.find()
		if err != nil {
			return false, err
		}
		h.namesakes = found
	}
	before, replaced := h.namesakes.Addressee(q, message)
	return !replaced || h.caller.succeeds(state.Declarer(&q.Declaration), before), nil
}
