package topology

import (
	"cmp"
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
// An entry of the configured file is applied only if it has changed since the last time: see [definitions.Definitions.Against]. An existing
// queue or exchange that differs from such an entry is an error. If d is lenient, faulty entries are logged, and tried again the next time.
//
// Everything is validated first, so a *definitions.Faults means that nothing has changed. Memory limits are checked batch by batch, so a
// *refusal.Error may leave d partly applied. Calls must not overlap. In a cluster, only group 0 may be called.
func (r *Registry) ApplyDefinitions(d, previous *definitions.Definitions) (err error) {
	r.write.Lock()
	before, firstUsers := r.Access(), !r.cfg.State.Used.Users
	r.write.Unlock()
	d = d.Against(before)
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
	for _, line := range draft.faults.Lines() {
		r.cfg.Logger.Error("definitions: not applied: " + line)
	}
	// The first batch forgets the entries that are to be applied again, such as those of a virtual host that it brings back.
	notesAfter := r.noter(d, draft.faulty)
	if err := r.ChangeAccess(slices.Concat(changes, notesAfter(definitions.NoStage))...); err != nil {
		return err
	}
	reached := definitions.AccessStage
	defer func() { err = cmp.Or(err, r.ChangeAccess(notesAfter(reached)...)) }()
	r.reportAccess(d, before, changes, firstUsers || !d.Configured)
	for _, w := range next.Warnings() {
		r.cfg.Logger.Warn(w.Text, "vhost", w.VHost, "users", w.Users)
	}
	done, err := r.defineInHosts(d, previous, hosts, next)
	if err != nil {
		return err
	}
	reached = definitions.TopologyStage
	bridges, err := r.defineBridges(d, previous)
	if err != nil {
		return err
	}
	reached = definitions.BridgeStage
	r.cfg.Logger.Info("definitions applied", "changes", len(changes)+done+bridges)
	return nil
}

// noter returns a function whose changes note the entries of the configured file as applied, up to a stage and without the faulty ones.
// A failure in a later stage then neither repeats the earlier ones nor loses its own entries.
func (r *Registry) noter(d *definitions.Definitions, faulty []access.Fingerprint) func(definitions.Stage) []access.Change {
	if !d.Configured {
		return func(definitions.Stage) []access.Change { return nil }
	}
	entries, isFaulty := d.Entries(), make(map[access.Fingerprint]bool)
	for _, entry := range faulty {
		isFaulty[entry] = true
	}
	return func(done definitions.Stage) []access.Change {
		var prints []access.Fingerprint
		for _, e := range entries {
			if e.Stage <= done && !isFaulty[e.Print] || d.Applied(func() access.Fingerprint { return e.Print }) {
				prints = append(prints, e.Print)
			}
		}
		return r.Access().NoteApplied(prints)
	}
}

// HasData reports whether the broker has more than a first start gives it. A virtual host of another group counts as data.
func (r *Registry) HasData() bool {
	s := r.Access()
	hosts := slices.Collect(s.VHosts())
	if len(s.Applied()) > 0 || len(slices.Collect(s.Users())) > 1 || len(hosts) > 1 || len(hosts) == 1 && hosts[0].Remote {
		return true
	}
	return slices.ContainsFunc(r.cfg.State.Hosts(), func(h *state.Host) bool {
		predeclared := 1 + len(router.PredeclaredIn(h.Name)) // with the default exchange
		return h.QueueCount.Load() > 0 || int(h.ExchangeCount.Load()) > predeclared || h.ClientKeys.InUse()
	})
}

// definitionsDraft holds the changes that definitions require, without those that are skipped.
type definitionsDraft struct {
	findings
	before, next *access.State
	changes      []access.Change
	hosts        []*hostDefinitions
}

// draftDefinitions asks no other group.
func (r *Registry) draftDefinitions(d, previous *definitions.Definitions, before *access.State) (_ *definitionsDraft, err error) {
	draft := &definitionsDraft{before: before, hosts: hostsOf(d, previous)}
	if draft.changes, draft.next, err = r.planAccess(d, previous, &draft.findings); err != nil {
		return nil, err
	}
	checkNames(&draft.faults, d, draft.next)
	for _, defs := range draft.hosts {
		if _, ok := draft.next.VHost(defs.name); ok && !isRemote(before, defs.name) {
			r.dryRun(&draft.findings, defs, r.cfg.State.DefaultTypeIn(draft.next, defs.name))
		}
	}
	return draft, nil
}

// checkDefinitions adds the findings of the other groups to a draft, and returns its faults unless d is lenient.
func (r *Registry) checkDefinitions(d, previous *definitions.Definitions, draft *definitionsDraft) error {
	if err := r.checkRemote(&draft.findings, r.remoteParts(d, previous, draft.hosts, draft.before, draft.next)); err != nil {
		return err
	}
	checkBridges(&draft.faults, d, previous, draft.next)
	if d.Strict {
		draft.faults.Join(&draft.skipped)
	}
	draft.faults.Join(&draft.differing)
	if !d.Lenient {
		return draft.faults.Err()
	}
	draft.faulty = append(draft.faulty, d.Faulty(&draft.faults)...)
	return nil
}

// findings are the result of checking definitions.
type findings struct {
	faults    definitions.Faults
	skipped   definitions.Faults   // harmless definitions that will not be applied
	differing definitions.Faults   // queues and exchanges that exist with other properties
	faulty    []access.Fingerprint // the entries that lenient definitions leave out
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
	file      *definitions.Definitions // that they are from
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
			byName[name] = &hostDefinitions{name: name, file: d}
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
		if present[id{p.VHost, p.Name, p.Operator}] = true; !d.Applied(p.Print) {
			host(p.VHost).policies = append(host(p.VHost).policies, p)
		}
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
	vhost := func(where definitions.Where, entry func() access.Fingerprint, name string) {
		if _, ok := next.VHost(name); !ok && !d.Applied(entry) {
			faults.Add(where, `virtual host %q not found; add it to "vhosts"`, name)
		}
	}
	for _, l := range d.VHostLimits {
		vhost(l.Where, l.Print, l.VHost)
	}
	for _, p := range d.Policies {
		vhost(p.Where, p.Print, p.VHost)
	}
	for _, x := range d.Exchanges {
		vhost(x.Where, x.Print, x.VHost)
	}
	for _, q := range d.Queues {
		vhost(q.Where, q.Print, q.VHost)
	}
	for _, x := range d.Bindings {
		vhost(x.Where, x.Print, x.VHost)
	}
}

// dryRun applies defs to a scratch router, records everything that would fail, and removes skipped definitions from defs.
// defaultType is the default queue type that the host will have.
func (r *Registry) dryRun(found *findings, defs *hostDefinitions, defaultType policy.Type) {
	t := trial{
		found: found, file: defs.file, host: r.host(defs.name), scratch: state.NewRouter(defs.name),
		remote: make(map[string]bool), expiring: make(map[string]bool), created: make(map[access.Resource]bool),
	}
	if t.host == nil {
		t.host = &Host{Host: &state.Host{Name: defs.name}} // to come; for the texts of errors
	} else {
		t.readHost(defs)
	}
	defs.exchanges = slices.DeleteFunc(defs.exchanges, t.skipsExchange)
	defs.queues = slices.DeleteFunc(defs.queues, func(defined definitions.Queue) bool { return t.skipsQueue(defined, defaultType) })
	defs.bindings = slices.DeleteFunc(defs.bindings, t.skipsBinding)
}

// trial is the dry run of one virtual host's definitions.
//
// An object that is missing although its entry was applied before has been deleted, and stays so. The exception is an object that the broker
// deletes by itself, such as a transient queue. That one is created again, with its bindings.
type trial struct {
	found    *findings
	file     *definitions.Definitions
	host     *Host
	scratch  state.TrialRouter
	remote   map[string]bool // the defined queues that are partitions in other shards
	expiring map[string]bool // the defined queues that are deleted when they are unused for some time
	created  map[access.Resource]bool
}

func (t *trial) readHost(defs *hostDefinitions) {
	h := t.host
	h.Topology.RLock()
	defer h.Topology.RUnlock()
	for x := range h.Topology.Router.Exchanges() {
		_, _ = t.scratch.Declare(x) // the predeclared ones are there
	}
	for name, q := range h.Topology.Router.Queues() {
		_ = t.scratch.AddQueue(name, q)
	}
	for i := range defs.queues {
		defined := &defs.queues[i]
		d := definedQueue(defined)
		if p := h.FindRemotePartition(defined.Name); p != nil {
			if t.remote[d.Name] = true; !t.file.Applied(defined.Print) {
				t.found.differs("queue", p.Queue.Name, defined.Where, h.checkEquivalent(&p.Queue, &d))
			}
		} else if _, exists := t.scratch.Queue(d.Name); !exists && t.file.Applied(defined.Print) {
			t.expiring[d.Name] = h.RulesOf(&d).Expires != 0
		}
	}
}

func (t *trial) skipsExchange(defined definitions.Exchange) bool {
	x, applied := definedExchange(&defined), t.file.Applied(defined.Print)
	switch present, exists := t.scratch.Exchange(x.Name); {
	case exists:
		if !applied && !state.IsReserved(x.Name) { // exports of old versions have other properties for some of these
			t.found.differs("exchange", x.Name, defined.Where, router.Equivalent(present, x))
		}
		return false
	case applied && x.Durable && !x.AutoDelete:
		return true
	case state.IsReserved(x.Name):
		t.found.skipInExport(defined.Where, "exchange '%s' not created: the prefix amq. is reserved", x.Name)
		return true
	}
	err := policy.CheckExchange(t.host.Name, &x)
	if err == nil {
		_, err = t.scratch.Declare(x)
	}
	t.created[access.Exchange(x.Name)] = err == nil
	return t.found.add(err, defined.Where, t.host.exchangeError(err, x.Name))
}

func (t *trial) skipsQueue(defined definitions.Queue, defaultType policy.Type) bool {
	d, applied := definedQueue(&defined), t.file.Applied(defined.Print)
	switch present, exists := t.scratch.Queue(d.Name); {
	case exists:
		if !applied && present != nil {
			t.found.differs("queue", d.Name, defined.Where, t.host.checkEquivalent(&present.Declaration, &d))
		}
		return false
	case applied && d.Durable && !d.AutoDelete && !t.expiring[d.Name] && !t.remote[d.Name]:
		return true
	case state.IsReserved(d.Name) && !(d.ServerNamed && strings.HasPrefix(d.Name, state.GeneratedPrefix)):
		t.found.skipInExport(defined.Where, "queue '%s' not created: the prefix amq. is reserved", d.Name)
		return true
	}
	wish := state.Facts(t.host.Name, &d)
	wish.DefaultType = defaultType
	if err := t.host.checkQueue(&d, wish); t.found.add(err, defined.Where, err) {
		return true
	}
	_ = t.scratch.AddQueue(d.Name, nil)
	t.created[access.Queue(d.Name)] = !t.remote[d.Name]
	return false
}

func (t *trial) skipsBinding(defined definitions.Binding) bool {
	b, applied := definedBinding(&defined), t.file.Applied(defined.Print)
	if applied && !t.created[access.Exchange(b.Source)] && !t.created[access.DestinationOf(&b)] {
		return true
	}
	_, err := t.scratch.Bind(b)
	if applied {
		return err != nil // its other end has been deleted or replaced
	}
	return t.found.add(err, defined.Where, t.host.bindingError(err, &b))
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
			changes = append(changes, &state.Change{Op: schema.PutPolicy, Policy: p, By: defs.file.By})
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
