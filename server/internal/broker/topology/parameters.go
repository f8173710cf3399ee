package topology

import (
	"errors"
	"math"
	"math/rand/v2"

	"github.com/millrace-mq/millrace/server/internal/access"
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

// planBridges returns the changes that give s the bridges of d, and remove those that only previous has.
func planBridges(s *access.State, d, previous *definitions.Definitions) []access.Change {
	var removals, changes []access.Change
	defined := make(map[parameterName]bool)
	for i := range d.Bridges {
		p, differs := d.Bridges[i].In(s)
		defined[parameterName{p.VHost, p.Component, p.Name}] = true
		if _, hostExists := s.VHost(p.VHost); hostExists && differs && !d.Applied(d.Bridges[i].Print) {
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

// checkBridges adds to faults why the bridges of d cannot be applied to next.
func checkBridges(faults *definitions.Faults, d, previous *definitions.Definitions, next *access.State) {
	if len(d.Bridges) == 0 {
		return
	}
	for _, b := range d.Bridges {
		if _, ok := next.VHost(b.VHost); !ok && !d.Applied(b.Print) {
			faults.Add(b.Where, `virtual host %q not found; add it to "vhosts"`, b.VHost)
		}
	}
	_, err := next.ValidWith(planBridges(next, d, previous)...)
	if err = errors.Unwrap(err); err != nil {
		faults.Add(d.Bridges[0].Where, "no shovel or upstream is changed: %s", textOf(err))
	}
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
