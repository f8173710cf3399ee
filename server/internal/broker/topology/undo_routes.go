package topology

import (
	"cmp"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// routesUndo is the cause under which the dry runs of [Caller.UndoRoutes] are kept.
const routesUndo state.Cause = "undo-routes"

// UndoneRoutes tells what the undo of a deleted exchange or binding does.
type UndoneRoutes struct {
	*past.LostRoutes
	Declared []string
	Bound    []router.Binding
	// Unbound counts the bindings that cannot be made, and Withheld those of which another user's queue or exchange has taken an end's
	// name, or that the caller may not make.
	Unbound, Withheld int
	Misses            past.Misses
}

// ExchangeOf returns the exchange that a record has deleted or unbound from, or "".
func (c *Caller) ExchangeOf(record segment.LSN) (string, error) {
	return c.Host.history().ExchangeOf(record)
}

// UndoRoutes brings back an exchange or a binding, in one batch: see [past.History.LostRoutes]. It leaves what exists as it is, so it can be
// repeated. Errors are *refusal.Error unless the log fails.
func (c *Caller) UndoRoutes(exchange string, record segment.LSN, dryRun, force bool) (u UndoneRoutes, err error) {
	h := c.Host
	if shown, ok := c.lastDryRun(routesUndo, exchange); ok && !dryRun && record == 0 {
		record = shown.records.From
	}
	ends, err := c.findRoutes(&u, exchange, record, force)
	if err != nil {
		return u, err
	}
	release, err := c.keepHistory()
	if err != nil {
		return u, err
	}
	u.Misses, err = past.Outage{Record: u.Record, Bindings: u.Bindings, Exchanges: u.Exchanges}.Misses(h.history(), c.Permits)
	release()
	if err != nil {
		return u, err
	}
	var last segment.LSN
	h.Topology.Lock()
	if changes := c.routeAgainLocked(&u, ends); !dryRun && len(changes) > 0 {
		last, err = h.commit(changes...)
	}
	h.Topology.Unlock()
	c.forgetDryRun(routesUndo, exchange)
	if dryRun {
		c.noteShownRoutes(u.LostRoutes)
	}
	if err != nil || last == 0 {
		return u, err
	}
	return u, h.of.settle(true, last)
}

func (c *Caller) noteShownRoutes(l *past.LostRoutes) {
	c.noteDryRun(routesUndo, l.Exchange, dryRun{records: segment.Range{From: l.Record}})
}

// findRoutes sets u.LostRoutes, checks the caller's permissions, and removes the bindings that are withheld. It returns the queues that it
// has approved.
func (c *Caller) findRoutes(u *UndoneRoutes, exchange string, record segment.LSN, force bool) (ends map[string]*queue.Queue, err error) {
	if c.Ordinary && c.Permits.CheckAny(access.Exchange(exchange)) != nil {
		return nil, ErrNoSuchLoss
	}
	release, err := c.keepHistory()
	if err != nil {
		return nil, err
	}
	u.LostRoutes, err = c.Host.history().LostRoutes(exchange, record)
	release()
	if err != nil {
		return nil, err
	}
	if c.Ordinary && u.Kind == past.ExchangeDeletion {
		err, u.Withheld = c.MayUse(access.Configure, access.Exchange(exchange)), c.dropForbidden(&u.Bindings, &u.Exchanges)
	} else if c.Ordinary && c.dropForbidden(&u.Bindings, &u.Exchanges) > 0 {
		return nil, ErrNoSuchLoss
	}
	for _, x := range u.Exchanges {
		err = cmp.Or(err, c.MayUse(access.Configure, access.Exchange(x.Name)))
	}
	heirs, all := c.Heirs(), len(u.Bindings)
	defer heirs.Close()
	taken := func(exchange string) bool {
		by, replaced := u.Replaced[exchange]
		_, exists := c.Host.ExchangeNamed(exchange)
		return replaced && exists && !c.succeeds(by.Now, by.Before)
	}
	ends = make(map[string]*queue.Queue)
	u.Bindings = slices.DeleteFunc(u.Bindings, func(b router.Binding) bool {
		err = cmp.Or(err, c.mayBind(&b))
		inherits := true
		if b.DestinationKind == router.ToExchange {
			inherits = !taken(b.Destination)
		} else if q := c.Host.QueueNamed(b.Destination); q != nil && err == nil {
			ends[q.Name] = q
			inherits, err = heirs.Inherits(q, u.Record)
		}
		return !force && (!inherits || taken(b.Source))
	})
	u.Withheld += all - len(u.Bindings)
	for i := range u.Bindings {
		if b := &u.Bindings[i]; !b.Suspended { // a suspended binding goes on waiting for its own maker's permission
			b.Maker = c.maker(b.Destination)
		}
	}
	return ends, err
}

// routeAgainLocked returns the changes of the undo, and lists them in u.
func (c *Caller) routeAgainLocked(u *UndoneRoutes, ends map[string]*queue.Queue) []*state.Change {
	var queues []string
	for name, approved := range ends {
		if q, _ := c.Host.Topology.Router.Queue(name); q == approved {
			queues = append(queues, name)
		}
	}
	changes, unbound := c.bindAgainLocked(queues, u.Exchanges, u.Bindings)
	u.Unbound = unbound
	for _, change := range changes {
		switch change.Op {
		case schema.DeclareExchange:
			u.Declared = append(u.Declared, change.Exchange.Name)
		case schema.Bind:
			u.Bound = append(u.Bound, change.Binding)
		}
	}
	return changes
}
