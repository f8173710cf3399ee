package topology

import (
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
)

// withDefaultLimits adds the configured limits of the virtual hosts that changes create. It also returns all defaults of those hosts, or nil.
// A later change of the limits wins. The caller must hold the write lock.
func (r *Registry) withDefaultLimits(changes []access.Change) (_ []access.Change, d *definitions.Definitions, err error) {
	if len(r.cfg.HostDefaults) == 0 {
		return changes, nil, nil
	}
	var created []string
	place := func(name string) int {
		return slices.IndexFunc(changes, func(c access.Change) bool { put, ok := c.(access.PutVHost); return ok && put.VHost.Name == name })
	}
	for _, c := range changes {
		if put, ok := c.(access.PutVHost); ok {
			if _, exists := r.Access().VHost(put.VHost.Name); !exists {
				created = append(created, put.VHost.Name)
			}
		}
	}
	if len(created) == 0 {
		return changes, nil, nil
	}
	if d, err = r.cfg.HostDefaults.For(created...); err != nil {
		return nil, nil, err
	}
	for _, l := range d.VHostLimits {
		changes = slices.Insert(changes, place(l.VHost)+1, access.Change(access.SetVHostLimits{VHost: l.VHost, Limits: l.Limits}))
	}
	return changes, d, nil
}

// setDefaultPolicies gives new virtual hosts their operator policies. Those belong to the hosts' own groups, so they cannot be in the batch
// that creates the hosts.
func (r *Registry) setDefaultPolicies(d *definitions.Definitions) error {
	_, err := r.defineInHosts(d, nil, hostsOf(d, nil), r.Access())
	return err
}
