package topology

import (
	"errors"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// ApplyDefinitions creates and updates what d defines, and returns when that is on disk. previous is the last version of the same file, or
// nil: users, permissions, limits, policies and bridges that only it has are removed. Harmless leftovers of an export are skipped and
// logged, or are errors if d is strict.
//
// An existing queue or exchange that differs from its definition is an error. If the configured file has been applied before, a client
// has replaced it since. That is only logged, because a client must not keep the broker from starting.
//
// Everything is validated first, so a *definitions.Faults means that nothing has changed. Memory limits are checked batch by batch, so a
// *refusal.Error may leave d partly applied. Calls must not overlap. In a cluster, only group 0 may be called.
func (r *Registry) ApplyDefinitions(d, previous *definitions.Definitions) error {
	r.write.Lock()
	before, firstUsers := r.Access(), !r.cfg.State.Used.Users
	r.write.Unlock()
	draft, err := r.draftDefinitions(d, previous, before)
	if err == nil {
		err = r.checkDefinitions(d, previous, draft)
	}
	if err != nil {
		return err
	}
	changes, next, hosts, skipped := draft.changes, draft.next, draft.hosts, &draft.skipped
	for _, line := range skipped.Lines() {
		r.cfg.Logger.Warn("definitions: skipped: " + line)
	}
	if d.Warn != nil {
		d.Warn(skipped.Lines())
	}
	var notes []access.Change
	if d.Configured {
		notes = before.NoteApplied(d.Prints())
	}
	if err := r.ChangeAccess(slices.Concat(changes, notes)...); err != nil {
		return err
	}
	r.reportAccess(d, before, changes, firstUsers || !d.Configured)
	for _, w := range next.Warnings() {
		r.cfg.Logger.Warn(w.Text, "vhost", w.VHost, "users", w.Users)
	}
	done, err := r.defineInHosts(d, previous, hosts, next)
	if err != nil {
		return err
	}
	bridges, err := r.defineBridges(d, previous)
	if err != nil {
		return err
	}
	r.cfg.Logger.Info("definitions applied", "changes", len(changes)+done+bridges)
	return nil
}

// definitionsDraft holds the changes that definitions require, without those that are skipped.
type definitionsDraft struct {
	findings
	before, next *access.State
	applied      map[access.Fingerprint]bool
	changes      []access.Change
	hosts        []*hostDefinitions
}

// draftDefinitions asks no other group.
func (r *Registry) draftDefinitions(d, previous *definitions.Definitions, before *access.State) (_ *definitionsDraft, err error) {
	draft := &definitionsDraft{before: before, hosts: hostsOf(d, previous)}
	if d.Configured {
		draft.applied = before.Applied()
	}
	if draft.changes, draft.next, err = r.planAccess(d, previous, draft.applied, &draft.findings); err != nil {
		return nil, err
	}
	checkNames(&draft.faults, d, draft.next)
	for _, defs := range draft.hosts {
		for _, p := range defs.policies {
			if err := r.checkPolicyLevel(p.Definition); err != nil {
				draft.faults.Add(p.Where, "%v", err)
			}
		}
		if _, ok := draft.next.VHost(defs.name); ok && !isRemote(before, defs.name) {
			r.dryRun(&draft.findings, defs, r.cfg.State.DefaultTypeIn(draft.next, defs.name))
		}
	}
	return draft, nil
}

// checkDefinitions adds the findings of the other groups to a draft, and returns its faults.
func (r *Registry) checkDefinitions(d, previous *definitions.Definitions, draft *definitionsDraft) error {
	if err := r.checkRemote(&draft.findings, r.remoteParts(d, previous, draft.hosts, draft.before, draft.next)); err != nil {
		return err
	}
	checkBridges(&draft.faults, d, previous, draft.next)
	if d.Strict {
		draft.faults.Join(&draft.skipped)
	}
	if draft.applied[d.Print()] {
		draft.skipped.Join(&draft.differing)
	} else {
		draft.faults.Join(&draft.differing)
	}
	return draft.faults.Err()
}

// findings are the result of checking definitions.
type findings struct {
	faults    definitions.Faults
	skipped   definitions.Faults // harmless definitions that will not be applied
	differing definitions.Faults // queues and exchanges that exist with other properties
}

// defineInHosts applies the contents of virtual hosts, in whichever group they are, and returns the number of changes.
func (r *Registry) defineInHosts(d, previous *definitions.Definitions, hosts []*hostDefinitions, next *access.State) (int, error) {
	done, err := r.defineRemote(r.remoteParts(d, previous, hosts, r.Access(), next))
	if err != nil {
		return 0, err
	}
	for _, defs := range hosts {
		n, err := r.define(defs, d.Configured)
		if err != nil {
			return 0, err
		}
		done += n
	}
	return done, nil
}

// hostDefinitions holds the definitions within one virtual host.
type hostDefinitions struct {
	name      string
	by        access.Author // of the policies
	policies  []definitions.Policy
	dropped   []definitions.Policy // removed from the file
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
			byName[name] = &hostDefinitions{name: name, by: d.By}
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

// checkNames reports definitions in virtual hosts that will not exist.
func checkNames(faults *definitions.Faults, d *definitions.Definitions, next *access.State) {
	vhost := func(where definitions.Where, name string) {
		if _, ok := next.VHost(name); !ok {
			faults.Add(where, `virtual host %q not found; add it to "vhosts"`, name)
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

// dryRun applies defs to a scratch router, records everything that would fail, and removes skipped definitions from defs.
// defaultType is the default queue type that the host will have.
func (r *Registry) dryRun(found *findings, defs *hostDefinitions, defaultType policy.Type) {
	h := r.host(defs.name)
	scratch := state.NewRouter(defs.name)
	if h == nil {
		h = &Host{Host: &state.Host{Name: defs.name}} // to come; for the texts of errors
	} else {
		h.Topology.RLock()
		for x := range h.Topology.Router.Exchanges() {
			_, _ = scratch.Declare(x) // the predeclared ones are there
		}
		for name, q := range h.Topology.Router.Queues() {
			_ = scratch.AddQueue(name, q)
		}
		for i := range defs.queues {
			if p := h.FindRemotePartition(defs.queues[i].Name); p != nil {
				found.differs("queue", p.Queue.Name, defs.queues[i].Where, h.checkEquivalent(&p.Queue, new(definedQueue(&defs.queues[i]))))
			}
		}
		h.Topology.RUnlock()
	}
	defs.exchanges = slices.DeleteFunc(defs.exchanges, func(defined definitions.Exchange) bool {
		x := definedExchange(&defined)
		if present, exists := scratch.Exchange(x.Name); exists {
			if !state.IsReserved(x.Name) { // exports of old versions have other properties for some of these
				found.differs("exchange", x.Name, defined.Where, router.Equivalent(present, x))
			}
			return false
		}
		if state.IsReserved(x.Name) {
			found.skipInExport(defined.Where, "exchange '%s' not created: the prefix amq. is reserved", x.Name)
			return true
		}
		err := policy.CheckExchange(h.Name, &x)
		if err == nil {
			_, err = scratch.Declare(x)
		}
		return found.add(err, defined.Where, h.exchangeError(err, x.Name))
	})
	defs.queues = slices.DeleteFunc(defs.queues, func(defined definitions.Queue) bool {
		d := definedQueue(&defined)
		if present, exists := scratch.Queue(d.Name); exists {
			if present != nil {
				found.differs("queue", d.Name, defined.Where, h.checkEquivalent(&present.Declaration, &d))
			}
			return false
		}
		if state.IsReserved(d.Name) && !(d.ServerNamed && strings.HasPrefix(d.Name, state.GeneratedPrefix)) {
			found.skipInExport(defined.Where, "queue '%s' not created: the prefix amq. is reserved", d.Name)
			return true
		}
		wish := state.Facts(defs.name, &d)
		wish.DefaultType = defaultType
		err := h.checkQueue(&d, wish)
		if found.add(err, defined.Where, err) {
			return true
		}
		_ = scratch.AddQueue(d.Name, nil)
		return false
	})
	defs.bindings = slices.DeleteFunc(defs.bindings, func(defined definitions.Binding) bool {
		binding := definedBinding(&defined)
		_, err := scratch.Bind(binding)
		return found.add(err, defined.Where, h.bindingError(err, &binding))
	})
}

// add records err, if any, and reports whether it did. Bindings with a missing end are harmless in an export: RabbitMQ exports the bindings
// of exclusive queues and internal exchanges without them.
func (f *findings) add(err error, where definitions.Where, worded error) bool {
	switch {
	case errors.As(err, new(router.NoExchange)), errors.As(err, new(router.NoQueue)):
		f.skipInExport(where, "%s", textOf(worded))
	case err != nil:
		f.faults.Add(where, "%s", textOf(worded))
	}
	return err != nil
}

// skipInExport records a definition that is a leftover in a broker's export, but a mistake in a hand-written file.
func (f *findings) skipInExport(where definitions.Where, format string, args ...any) {
	if where.InExport() {
		f.skipped.Add(where, format, args...)
	} else {
		f.faults.Add(where, format, args...)
	}
}

// differs records the difference, if any, between an existing queue or exchange and its definition.
func (f *findings) differs(kind, name string, where definitions.Where, difference error) {
	if difference != nil {
		f.differing.Add(where, "%s '%s' exists with other properties, which cannot be changed; delete it first, or use a policy: %s", kind, name, textOf(difference))
	}
}

func definedExchange(x *definitions.Exchange) router.Exchange {
	return router.Exchange{
		Name: router.CleanName(x.Name), Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Arguments: x.Arguments,
	}
}

func definedQueue(q *definitions.Queue) queue.Declaration {
	return queue.Declaration{
		Name: router.CleanName(q.Name), Durable: q.Durable, AutoDelete: q.AutoDelete, ServerNamed: q.ServerNamed, Arguments: q.Arguments,
	}
}

func definedBinding(d *definitions.Binding) router.Binding {
	b := router.Binding{Source: router.CleanName(d.Source), Destination: router.CleanName(d.Destination), Key: d.RoutingKey, Arguments: d.Arguments}
	if d.ToExchange {
		b.DestinationKind = router.ToExchange
	}
	return b
}

// textOf returns an error's text without its reply code.
func textOf(err error) string {
	if refused, ok := errors.AsType[*refusal.Error](err); ok {
		return refused.Text
	}
	return err.Error()
}

// define creates the missing objects and returns the number of changes. Policies come first, so that new queues start with the
// right settings.
func (r *Registry) define(defs *hostDefinitions, unlimited bool) (shared int, err error) {
	h := r.host(defs.name)
	if h == nil {
		return 0, nil // it is in another group, or was deleted with the policies that were to be dropped
	}
	if h.unlimited = unlimited; h.Sharded() {
		if shared, err = h.defineShared(defs); err != nil {
			return 0, err
		}
	}
	partitions := h.takePartitions(defs)
	done, lsn, bound, err := h.defineAll(defs)
	if err == nil && len(partitions) > 0 {
		var added int
		added, err = h.definePartitions(partitions)
		done, lsn = done+added, r.cfg.Log().Last()
	}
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
	return shared + done, r.settle(true, lsn) // the answer to an import stands on this sync
}

// defineAll is define without the wait for the sync. It returns the number of changes, the last record, and the new bindings.
// It releases the topology lock between batches, so each batch checks again what is missing.
func (h *Host) defineAll(defs *hostDefinitions) (done int, last segment.LSN, bound []*state.Change, err error) {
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
	if changes := h.policyChangesLocked(defs); len(changes) > 0 {
		h.logDefinedPolicies(changes)
		if err := h.noteLimitsLocked(changes); err != nil {
			return 0, 0, nil, err
		}
		if err := commit(changes); err != nil {
			return 0, 0, nil, err
		}
		h.ApplyRules(h.of.cfg.Now(), h.pause)
	}
	for some := range slices.Chunk(defs.exchanges, changesAtOnce) {
		if err := commit(h.missingExchangesLocked(some)); err != nil {
			return 0, 0, nil, err
		}
		h.pause()
	}
	if err := commit(h.MissingHoldingLocked()); err != nil {
		return 0, 0, nil, err
	}
	for some := range slices.Chunk(defs.queues, changesAtOnce) {
		if err := commit(h.missingQueuesLocked(some)); err != nil {
			return 0, 0, nil, err
		}
		h.pause()
	}
	for some := range slices.Chunk(defs.bindings, changesAtOnce) {
		missing := h.missingBindingsLocked(some)
		if err := commit(missing); err != nil {
			return 0, 0, nil, err
		}
		bound = append(bound, missing...)
		h.pause()
	}
	return done, last, bound, nil
}

func (h *Host) policyChangesLocked(defs *hostDefinitions) []*state.Change {
	return defs.policyChanges(h.of.Access(), &h.Topology.Policies)
}

func (defs *hostDefinitions) policyChanges(s *access.State, policies *policy.Set) (changes []*state.Change) {
	for i := range defs.policies {
		defined := &defs.policies[i]
		present, _ := policies.Policy(defined.Name, defined.Operator)
		if p, differs := defined.In(s, present); differs {
			p.CoverJMS()
			changes = append(changes, &state.Change{Op: schema.PutPolicy, Policy: p, By: defs.by})
		}
	}
	for i := range defs.dropped {
		p := &defs.dropped[i]
		if _, ok := policies.Policy(p.Name, p.Operator); ok {
			changes = append(changes, &state.Change{Op: schema.DeletePolicy, Policy: policy.Policy{Name: p.Name, Operator: p.Operator}})
		}
	}
	return changes
}

func (h *Host) logDefinedPolicies(changes []*state.Change) {
	for _, c := range changes {
		text := "definitions: policy set"
		if c.Op == schema.DeletePolicy {
			text = "definitions: policy deleted"
		}
		h.of.cfg.Logger.Info(text, "policy", c.Policy.Name, "vhost", h.Name, "operator", c.Policy.Operator)
	}
}

func (h *Host) missingExchangesLocked(defs []definitions.Exchange) []*state.Change {
	var changes []*state.Change
	for i := range defs {
		x := definedExchange(&defs[i])
		if _, exists := h.Topology.Router.Exchange(x.Name); !exists {
			changes = append(changes, &state.Change{Op: schema.DeclareExchange, Exchange: x})
		}
	}
	return changes
}

func (h *Host) missingQueuesLocked(defs []definitions.Queue) []*state.Change {
	var changes []*state.Change
	for i := range defs {
		d := definedQueue(&defs[i])
		if _, exists := h.Topology.Router.Queue(d.Name); exists {
			continue
		}
		if err := h.checkQueue(&d, h.Wish(&d)); err != nil { // the host's default type has just changed
			h.of.cfg.Logger.Error("definitions: queue not created",
				"queue", d.Name, "vhost", h.Name, "where", defs[i].String(), "error", textOf(err))
			continue
		}
		if defs[i].ImplicitType { // a stored queue without a type is classic
			d.Arguments = maps.Clone(d.Arguments)
			delete(d.Arguments, "x-queue-type")
		}
		changes = append(changes, &state.Change{Op: schema.DeclareQueue, Queue: d})
	}
	return changes
}

func (h *Host) missingBindingsLocked(defs []definitions.Binding) []*state.Change {
	var changes []*state.Change
	for i := range defs {
		binding := definedBinding(&defs[i])
		if exists, err := h.Topology.Router.CheckBind(binding); err == nil && !exists {
			changes = append(changes, &state.Change{Op: schema.Bind, Binding: binding})
		}
	}
	return changes
}
