package definitions

import (
	"fmt"
	"maps"
	"slices"

	"github.com/millrace-mq/millrace/server/internal/access"
)

// Reverts describes how applying the definitions again would undo changes, such as `recreate virtual host "shop"`. s is the state after the
// changes. Only the names in a change matter.
func (d *Definitions) Reverts(s *access.State, changes ...access.Change) (effects []string) {
	for _, c := range changes {
		if effect := d.reverts(s, c); effect != "" {
			effects = append(effects, effect)
		}
	}
	return effects
}

func (d *Definitions) reverts(s *access.State, c access.Change) string {
	switch c := c.(type) {
	case access.PutVHost:
		return d.revertsVHost(s, c.VHost.Name)
	case access.DeleteVHost:
		return d.revertsVHost(s, c.Name)
	case access.SetVHostLimits:
		if slices.ContainsFunc(d.VHostLimits, func(l VHostLimits) bool { return l.VHost == c.VHost && !maps.Equal(l.Limits, s.VHostLimits(c.VHost)) }) {
			return fmt.Sprintf("reset the limits of virtual host %q", c.VHost)
		}
	case access.SetParameter:
		return d.revertsParameter(s, c.Parameter.Name)
	case access.ClearParameter:
		return d.revertsParameter(s, c.Name)
	case access.SetVHostParameter:
		return d.revertsBridge(s, c.Parameter.VHost, c.Parameter.Component, c.Parameter.Name)
	case access.ClearVHostParameter:
		return d.revertsBridge(s, c.VHost, c.Component, c.Name)
	}
	return ""
}

func (d *Definitions) revertsVHost(s *access.State, name string) string {
	at := slices.IndexFunc(d.VHosts, func(v VHost) bool { return v.Name == name })
	switch present, exists := s.VHost(name); {
	case at < 0:
	case !exists:
		return fmt.Sprintf("recreate virtual host %q", name)
	case d.VHosts[at].Changes(present):
		return fmt.Sprintf("reset the settings of virtual host %q", name)
	}
	return ""
}

func (d *Definitions) revertsParameter(s *access.State, name string) string {
	present, _ := s.Parameter(name)
	if slices.ContainsFunc(d.Parameters, func(p Parameter) bool { return p.Name == name && p.Parameter != present }) {
		return fmt.Sprintf("reset global parameter %q", name)
	}
	return ""
}
