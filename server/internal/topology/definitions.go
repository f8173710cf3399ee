package topology

import (
	"errors"
	"reflect"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/definitions"
	"github.com/millrace-mq/millrace/server/internal/policy"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ApplyDefinitions brings about what a file says, and returns when it is on disk. Everything is checked before
// anything is changed: a *definitions.Faults has changed nothing. What is there already stays as it is, also
// queues and exchanges that the file wants otherwise. Users, permissions, limits and policies that the previous
// reading of the file had, which may be nil, and this one has not, are removed. What cannot be here, such as an exchange of
// a plug-in, is skipped and named, or a fault if the definitions are strict. The memory limits are checked batch by batch, so
// a *refusal.Error may leave a part of the definitions applied. One call at a time.
func (r *Registry) ApplyDefinitions(d, previous *definitions.Definitions) error {
	var faults, skipped definitions.Faults
	changes, next, err := r.planAccess(d, previous, &skipped)
	if err != nil {
		return err
	}
	checkNames(&faults, d, next)
	hosts := hostsOf(d, previous)
	for _, said := range hosts {
		if _, ok := next.VHost(said.name); ok {
			r.rehearse(&faults, &skipped, said, state.DefaultTypeIn(next, said.name))
		}
	}
	if d.Strict {
		faults.Join(&skipped)
	}
	if err := faults.Err(); err != nil {
		return err
	}
	for _, line := range skipped.Lines() {
		r.cfg.Logger.Warn("definitions: skipped: " + line)
	}
	if err := r.ChangeAccess(changes...); err != nil {
		return err
	}
	for _, w := range next.Warnings() {
		r.cfg.Logger.Warn(w.Text, "vhost", w.VHost, "users", w.Users)
	}
	done := len(changes)
	for _, said := range hosts {
		n, err := r.define(said, d.Unlimited)
		if err != nil {
			return err
		}
		done += n
	}
	r.cfg.Logger.Info("definitions applied", "changes", done)
	return nil
}

// hostDefinitions is what a file says of the inside of a virtual host.
type hostDefinitions struct {
	name      string
	policies  []definitions.Policy
	dropped   []definitions.Policy // that the file does not have any more
	exchanges []definitions.Exchange
	queues    []definitions.Queue
	bindings  []definitions.Binding
}

// hostsOf sorts definitions by virtual host.
func hostsOf(d, previous *definitions.Definitions) []*hostDefinitions {
	var hosts []*hostDefinitions
	byName := make(map[string]*hostDefinitions)
	host := func(name string) *hostDefinitions {
		if byName[name] == nil {
			byName[name] = &hostDefinitions{name: name}
			hosts = append(hosts, byName[name])
		}
		return byName[name]
	}
	type id struct {
		vhost, name string
		operator    bool
	}
	present := make(map[id]bool)
	for _, p := range d.Policies {
		host(p.VHost).policies = append(host(p.VHost).policies, p)
		present[id{p.VHost, p.Name, p.Operator}] = true
	}
	if previous != nil {
		for _, p := range previous.Policies {
			if !present[id{p.VHost, p.Name, p.Operator}] {
				host(p.VHost).dropped = append(host(p.VHost).dropped, p)
			}
		}
	}
	for _, x := range d.Exchanges {
		host(x.VHost).exchanges = append(host(x.VHost).exchanges, x)
	}
	for _, q := range d.Queues {
		host(q.VHost).queues = append(host(q.VHost).queues, q)
	}
	for _, x := range d.Bindings {
		host(x.VHost).bindings = append(host(x.VHost).bindings, x)
	}
	return hosts
}

// checkNames finds what is said of virtual hosts that will not exist.
func checkNames(faults *definitions.Faults, d *definitions.Definitions, next *access.State) {
	vhost := func(where definitions.Where, name string) {
		if _, ok := next.VHost(name); !ok {
			faults.Add(where, "there is no virtual host %q, here or in the broker; add it to vhosts", name)
		}
	}
	for _, l := range d.VHostLimits {
		vhost(l.Where, l.VHost)
	}
	for _, p := range d.Policies {
		vhost(p.Where, p.VHost)
	}
	for _, x := range d.Exchanges {
		vhost(x.Where, x.VHost)
	}
	for _, q := range d.Queues {
		vhost(q.Where, q.VHost)
	}
	for _, x := range d.Bindings {
		vhost(x.Where, x.VHost)
	}
}

// rehearse does with a router of its own what define will do with the virtual host's, and tells of all that
// would fail. What is skipped is taken out of said. defaultType is what the host's will be.
func (r *Registry) rehearse(faults, skipped *definitions.Faults, said *hostDefinitions, defaultType policy.Type) {
	h := r.host(said.name)
	scratch := state.NewRouter(said.name)
	if h == nil {
		h = &Host{Host: &state.Host{Name: said.name}} // to come; for the texts of errors
	} else {
		h.Topology.RLock()
		for x := range h.Topology.Router.Exchanges() {
			_, _ = scratch.Declare(x) // the predeclared ones are there
		}
		for name, q := range h.Topology.Router.Queues() {
			_ = scratch.AddQueue(name, q)
		}
		h.Topology.RUnlock()
	}
	said.exchanges = slices.DeleteFunc(said.exchanges, func(defined definitions.Exchange) bool {
		x := definedExchange(&defined)
		if _, exists := scratch.Exchange(x.Name); exists {
			return false
		}
		if state.IsReserved(x.Name) {
			skipped.Add(defined.Where, "exchange '%s' is not made: names with amq. are the broker's own", x.Name)
			return true
		}
		_, err := scratch.Declare(x)
		return lacking(err, faults, skipped, defined.Where, h.exchangeError(err, x.Name))
	})
	said.queues = slices.DeleteFunc(said.queues, func(defined definitions.Queue) bool {
		d := definedQueue(&defined)
		if _, exists := scratch.Queue(d.Name); exists {
			return false
		}
		if state.IsReserved(d.Name) {
			skipped.Add(defined.Where, "queue '%s' is not made: names with amq. are the broker's own", d.Name)
			return true
		}
		wish := state.Facts(said.name, &d)
		wish.DefaultType = defaultType
		err := h.checkQueue(&d, wish)
		if lacking(err, faults, skipped, defined.Where, err) {
			return true
		}
		_ = scratch.AddQueue(d.Name, nil)
		return false
	})
	said.bindings = slices.DeleteFunc(said.bindings, func(defined definitions.Binding) bool {
		binding := definedBinding(&defined)
		_, err := scratch.Bind(binding)
		return lacking(err, faults, skipped, defined.Where, h.bindingError(err, &binding))
	})
}

// lacking sorts an error, if there is one: what Millrace does not have is skipped, and so are bindings of what is not
// there. An export of RabbitMQ names exclusive queues and internal exchanges in their bindings only.
func lacking(err error, faults, skipped *definitions.Faults, where definitions.Where, told error) bool {
	if err == nil {
		return false
	}
	var refused *refusal.Error
	unknown, noExchange, noQueue := router.UnknownType{}, router.NoExchange{}, router.NoQueue{}
	if errors.As(err, &unknown) || errors.As(err, &noExchange) || errors.As(err, &noQueue) ||
		errors.As(err, &refused) && refused.Cause == refusal.NotImplemented {
		skipped.Add(where, "%s", textOf(told))
		return true
	}
	faults.Add(where, "%s", textOf(told))
	return false
}

func definedExchange(x *definitions.Exchange) router.Exchange {
	return router.Exchange{
		Name: router.CleanName(x.Name), Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: x.Arguments,
	}
}

func definedQueue(q *definitions.Queue) queue.Declaration {
	return queue.Declaration{Name: router.CleanName(q.Name), Durable: q.Durable, AutoDelete: q.AutoDelete, Arguments: q.Arguments}
}

func definedBinding(d *definitions.Binding) router.Binding {
	b := router.Binding{Source: router.CleanName(d.Source), Destination: router.CleanName(d.Destination), Key: d.RoutingKey, Arguments: d.Arguments}
	if d.ToExchange {
		b.DestinationKind = router.ToExchange
	}
	return b
}

// textOf is what a client would be told, without the numbers that are for clients.
func textOf(err error) string {
	var refused *refusal.Error
	if errors.As(err, &refused) {
		return refused.Text
	}
	return err.Error()
}

// define brings about what was rehearsed, as far as it is not there, and returns how many changes that took.
// Policies come first: what is declared then begins with the right rules.
func (r *Registry) define(said *hostDefinitions, unlimited bool) (int, error) {
	h := r.host(said.name)
	if h == nil {
		return 0, nil // only policies to drop, and they went with it
	}
	h.unlimited = unlimited
	done, lsn, bound, err := h.defineAll(said)
	if refused, ok := errors.AsType[*refusal.Error](err); ok && refused.Limit {
		return 0, refusal.AtLimit(refused.Cause, "%s; the import is incomplete, and can be repeated", refused.Text)
	}
	if err != nil {
		return 0, err
	}
	for _, c := range bound {
		if err := r.cfg.Letters.TellHistory(h.Host, &c.Binding); err != nil {
			return 0, err
		}
	}
	return done, r.settle(true, lsn) // who waits for the definitions waits for this sync
}

// defineAll is define but for the wait. It returns how many changes it has made, the last one's record, and those that bind.
// Others have the topology lock between two batches: each is of what is missing when its turn comes.
func (h *Host) defineAll(said *hostDefinitions) (done int, last segment.LSN, bound []*state.Change, err error) {
	h.Topology.Lock()
	defer h.Topology.Unlock()
	commit := func(changes []*state.Change) error {
		if len(changes) == 0 {
			return nil
		}
		done += len(changes)
		last, err = h.commitMany(changes)
		return err
	}
	if changes := h.policyChangesLocked(said); len(changes) > 0 {
		if err := commit(changes); err != nil {
			return 0, 0, nil, err
		}
		h.ApplyRules(h.of.cfg.Now(), h.pause)
	}
	for some := range slices.Chunk(said.exchanges, changesAtOnce) {
		if err := commit(h.missingExchangesLocked(some)); err != nil {
			return 0, 0, nil, err
		}
		h.pause()
	}
	if err := commit(h.MissingHoldingLocked()); err != nil {
		return 0, 0, nil, err
	}
	for some := range slices.Chunk(said.queues, changesAtOnce) {
		if err := commit(h.missingQueuesLocked(some)); err != nil {
			return 0, 0, nil, err
		}
		h.pause()
	}
	for some := range slices.Chunk(said.bindings, changesAtOnce) {
		missing := h.missingBindingsLocked(some)
		if err := commit(missing); err != nil {
			return 0, 0, nil, err
		}
		bound = append(bound, missing...)
		h.pause()
	}
	return done, last, bound, nil
}

func (h *Host) policyChangesLocked(said *hostDefinitions) []*state.Change {
	var changes []*state.Change
	for i := range said.policies {
		p := said.policies[i].Policy
		if present, ok := h.Topology.Policies.Policy(p.Name, p.Operator); !ok || !reflect.DeepEqual(present, p) {
			changes = append(changes, &state.Change{Op: schema.PutPolicy, Policy: p})
		}
	}
	for i := range said.dropped {
		p := &said.dropped[i]
		if _, ok := h.Topology.Policies.Policy(p.Name, p.Operator); ok {
			changes = append(changes, &state.Change{Op: schema.DeletePolicy, Policy: policy.Policy{Name: p.Name, Operator: p.Operator}})
		}
	}
	return changes
}

func (h *Host) missingExchangesLocked(said []definitions.Exchange) []*state.Change {
	var changes []*state.Change
	for i := range said {
		x := definedExchange(&said[i])
		present, exists := h.Topology.Router.Exchange(x.Name)
		if !exists {
			changes = append(changes, &state.Change{Op: schema.DeclareExchange, Exchange: x})
		} else if err := router.Equivalent(present, x); err != nil {
			h.leftAsItIs("exchange", x.Name, said[i].Where, err)
		}
	}
	return changes
}

func (h *Host) missingQueuesLocked(said []definitions.Queue) []*state.Change {
	var changes []*state.Change
	for i := range said {
		d := definedQueue(&said[i])
		if present, exists := h.Topology.Router.Queue(d.Name); exists {
			if err := h.checkEquivalent(present, &d); err != nil {
				h.leftAsItIs("queue", d.Name, said[i].Where, err)
			}
			continue
		}
		if err := h.checkQueue(&d, h.Wish(&d)); err != nil { // somebody has just changed the host's default type
			h.of.cfg.Logger.Error("queue of the definitions not made",
				"queue", d.Name, "vhost", h.Name, "where", said[i].String(), "error", textOf(err))
			continue
		}
		changes = append(changes, &state.Change{Op: schema.DeclareQueue, Queue: d})
	}
	return changes
}

func (h *Host) missingBindingsLocked(said []definitions.Binding) []*state.Change {
	var changes []*state.Change
	for i := range said {
		binding := definedBinding(&said[i])
		if exists, err := h.Topology.Router.CheckBind(binding); err == nil && !exists {
			changes = append(changes, &state.Change{Op: schema.Bind, Binding: binding})
		}
	}
	return changes
}

// leftAsItIs tells of something that exists and is not what the file says.
func (h *Host) leftAsItIs(kind, name string, where definitions.Where, err error) {
	h.of.cfg.Logger.Warn(kind+" of the definitions exists with other properties and stays as it is",
		kind, name, "vhost", h.Name, "where", where.String(), "difference", textOf(err))
}
