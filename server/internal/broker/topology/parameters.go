package topology

import (
	"cmp"
	"errors"
	"math"
	"math/rand/v2"
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

type parameterName struct{ vhost, component, name string }

// planParameters gives the parameters among changes their ids. An existing parameter keeps its id, and a new one gets a random one.
func (r *Registry) planParameters(changes []access.Change) {
	cleared, deletedHosts := make(map[parameterName]bool), make(map[string]bool)
	for i, c := range changes {
		switch c := c.(type) {
		case access.SetVHostParameter:
			p := &c.Parameter
			present, ok := r.Access().VHostParameter(p.VHost, p.Component, p.Name)
			if p.ID = present.ID; !ok || cleared[parameterName{p.VHost, p.Component, p.Name}] || deletedHosts[p.VHost] {
				p.ID = 1 + rand.Uint64N(math.MaxInt64)
			}
			changes[i] = c
		case access.ClearVHostParameter:
			cleared[parameterName{c.VHost, c.Component, c.Name}] = true
		case access.DeleteVHost:
			deletedHosts[c.Name] = true
		}
	}
}

// HasLevel reports whether every node has a feature level. No lock may be held.
func (r *Registry) HasLevel(level int) bool {
	cluster := r.cfg.Term.Cluster()
	return cluster == nil || cluster.Level() >= level
}

func ignoresHeaders(c access.Change) bool {
	put, ok := c.(access.PutVHost)
	return ok && put.VHost.Ignores != access.IgnoredHeaders{}
}

// checkLevel refuses parameters, shards and header settings of virtual hosts while a node of the cluster could not read their records. No lock may be held.
func (r *Registry) checkLevel(changes []access.Change) error {
	if slices.ContainsFunc(changes, ignoresHeaders) && !r.HasLevel(group.LevelConservation) {
		return refusal.Errorf(refusal.Precondition,
			"ignoring a header needs the cluster's feature level %d; upgrade and start all nodes", group.LevelConservation)
	}
	if slices.ContainsFunc(changes, isSharded) && !r.HasLevel(group.LevelShards) {
		return refusal.Errorf(refusal.Precondition, "shards need the cluster's feature level %d; upgrade and start all nodes", group.LevelShards)
	}
	if slices.ContainsFunc(changes, access.HasNewFilters) && !r.HasLevel(group.LevelDenials) {
		return refusal.Errorf(refusal.Precondition, "these topic filters need the cluster's feature level %d; upgrade and start all nodes", group.LevelDenials)
	}
	sets := slices.ContainsFunc(changes, func(c access.Change) bool { _, ok := c.(access.SetVHostParameter); return ok })
	if sets && !r.HasLevel(group.LevelBridges) {
		return refusal.Errorf(refusal.Precondition,
			"shovels and federation need the cluster's feature level %d; upgrade and start all nodes", group.LevelBridges)
	}
	if slices.ContainsFunc(changes, hasPeerOptions) && !r.HasLevel(group.LevelPeerOptions) {
		return refusal.Errorf(refusal.Precondition,
			"these bridge settings need the cluster's feature level %d; upgrade and start all nodes", group.LevelPeerOptions)
	}
	return nil
}

func hasPeerOptions(c access.Change) bool {
	set, ok := c.(access.SetVHostParameter)
	p := set.Parameter
	return ok && spec.HasPeerOptions(p.Component, p.VHost, p.Name, p.Value)
}

// planBridges returns the changes that give s the bridges of d, and remove those that only previous has.
func planBridges(s *access.State, d, previous *definitions.Definitions) []access.Change {
	var removals, changes []access.Change
	defined := make(map[parameterName]bool)
	for i := range d.Bridges {
		p, differs := d.Bridges[i].In(s)
		defined[parameterName{p.VHost, p.Component, p.Name}] = true
		if _, hostExists := s.VHost(p.VHost); hostExists && differs {
			changes = append(changes, access.SetVHostParameter{Parameter: p})
		}
	}
	if previous == nil {
		return changes
	}
	for _, b := range previous.Bridges {
		if _, exists := s.VHostParameter(b.VHost, b.Component, b.Name); exists && !defined[parameterName{b.VHost, b.Component, b.Name}] {
			removals = append(removals, access.ClearVHostParameter{VHost: b.VHost, Component: b.Component, Name: b.Name})
		}
	}
	return append(removals, changes...) // removals make room
}

// checkBridges reports whether the bridges of d can be applied to next, and adds the causes to faults. Those of a configured file are
// skipped instead: earlier versions ignored its bridges, and a cluster must serve while it is upgraded.
func (r *Registry) checkBridges(faults, skipped *definitions.Faults, d, previous *definitions.Definitions, next *access.State) bool {
	if len(d.Bridges) == 0 {
		return true
	}
	if d.Configured {
		faults = skipped
	}
	for _, b := range d.Bridges {
		if _, ok := next.VHost(b.VHost); !ok {
			faults.Add(b.Where, `virtual host %q not found; add it to "vhosts"`, b.VHost)
		}
	}
	changes := planBridges(next, d, previous)
	_, err := next.ValidWith(changes...)
	if err = cmp.Or(errors.Unwrap(err), r.checkLevel(changes)); err != nil {
		faults.Add(d.Bridges[0].Where, "no shovel or upstream is changed: %s", textOf(err))
	}
	return err == nil
}

// defineBridges applies the bridges of d and returns the number of changes. It comes after the queues, or a shovel would declare them first,
// without their arguments.
func (r *Registry) defineBridges(d, previous *definitions.Definitions) (int, error) {
	changes := planBridges(r.Access(), d, previous)
	if err := r.ChangeAccess(changes...); err != nil {
		return 0, err
	}
	for _, c := range changes {
		switch c := c.(type) {
		case access.SetVHostParameter:
			r.cfg.Logger.Info("definitions: "+c.Parameter.Component+" set", "name", c.Parameter.Name, "vhost", c.Parameter.VHost)
		case access.ClearVHostParameter:
			r.cfg.Logger.Info("definitions: "+c.Component+" deleted", "name", c.Name, "vhost", c.VHost)
		}
	}
	return len(changes), nil
}
