package topology

import (
	"errors"
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// isRemote reports whether a virtual host exists, and belongs to another group.
func isRemote(s *access.State, name string) bool {
	v, _ := s.VHost(name)
	return v.Remote
}

// remoteParts divides the hosts that are remote in placed among their groups. next has the settings that the hosts will have.
func (r *Registry) remoteParts(d, previous *definitions.Definitions, hosts []*hostDefinitions, placed, next *access.State) map[int]*definitions.Part {
	parts := make(map[int]*definitions.Part)
	for _, defs := range hosts {
		if v, _ := placed.VHost(defs.name); v.Remote {
			if parts[v.Group] == nil {
				parts[v.Group] = definitions.NewPart(d, previous)
			}
			parts[v.Group].Hosts[v.Name] = r.cfg.State.DefaultTypeIn(next, v.Name)
		}
	}
	return parts
}

// checkRemote has the other groups check their parts, and adds what they find.
func (r *Registry) checkRemote(found *findings, parts map[int]*definitions.Part) error {
	for _, group := range slices.Sorted(maps.Keys(parts)) {
		parts[group].OnlyCheck = true
		outcome, err := r.cfg.Groups.Define(group, parts[group])
		if err != nil {
			return fmt.Errorf("group %d cannot check the definitions, so nothing was changed: %w", group, err)
		}
		found.faults.AddLines(outcome.Faults)
		found.skipped.AddLines(outcome.Skipped)
		found.differing.AddLines(outcome.Differing)
		found.faulty = append(found.faulty, outcome.Faulty...)
	}
	return nil
}

// defineRemote has the other groups apply their parts, and returns the number of changes.
func (r *Registry) defineRemote(parts map[int]*definitions.Part) (done int, err error) {
	for _, group := range slices.Sorted(maps.Keys(parts)) {
		outcome, err := r.cfg.Groups.Define(group, parts[group])
		if err == nil && len(outcome.Faults) > 0 && !parts[group].Lenient { // a client has declared something since the check
			err = errors.New(outcome.Faults[0])
		}
		if err != nil {
			return 0, fmt.Errorf("group %d has not applied the definitions; the import is incomplete, and can be repeated: %w", group, err)
		}
		done += outcome.Changes
	}
	return done, nil
}

// DefinePart checks or applies the policies, exchanges, queues and bindings that a file defines in some virtual hosts of this group.
func (r *Registry) DefinePart(part *definitions.Part) (outcome definitions.Outcome, err error) {
	d, previous, err := part.Parse()
	if err != nil {
		return outcome, err
	}
	hosts := slices.DeleteFunc(hostsOf(d, previous), func(defs *hostDefinitions) bool { _, ok := part.Hosts[defs.name]; return !ok })
	var found findings
	for _, defs := range hosts {
		if r.host(defs.name) == nil {
			return outcome, fmt.Errorf("virtual host %q is not in this group", defs.name)
		}
		r.dryRun(&found, defs, part.Hosts[defs.name])
	}
	outcome.Faults, outcome.Skipped, outcome.Differing = found.faults.Lines(), found.skipped.Lines(), found.differing.Lines()
	if part.Lenient {
		outcome.Faulty = append(d.Faulty(&found.faults), d.Faulty(&found.differing)...)
	}
	if part.OnlyCheck || len(outcome.Faults) > 0 && !part.Lenient {
		return outcome, nil
	}
	for _, defs := range hosts {
		n, err := r.define(defs, part.Configured)
		if err != nil {
			return outcome, err
		}
		outcome.Changes += n
	}
	return outcome, nil
}
