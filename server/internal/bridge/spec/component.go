package spec

import (
	"errors"
	"fmt"
	"slices"
)

// The components of parameters that describe bridges.
const (
	ShovelComponent      = "shovel"
	UpstreamComponent    = "federation-upstream"
	UpstreamSetComponent = "federation-upstream-set"
)

// IsComponent reports whether the parameters of a component describe bridges.
func IsComponent(name string) bool {
	return name == ShovelComponent || name == UpstreamComponent || name == UpstreamSetComponent
}

// Check reads the value of a parameter in a virtual host, and returns all URIs in it.
func Check(component, vhost, name, value string) ([]URI, error) {
	uris, err := urisOf(component, vhost, name, value)
	if slices.ContainsFunc(uris, func(u URI) bool { return u.Password == Hidden || u.TLS != nil && u.TLS.KeyPassword == Hidden }) {
		return nil, errors.New("a URI has " + Hidden + " in place of a hidden password; write the password")
	}
	return uris, err
}

func urisOf(component, vhost, name, value string) ([]URI, error) {
	switch component {
	case ShovelComponent:
		s, err := ParseShovel(value)
		return slices.Concat(s.Source.URIs, s.Destination.URIs), err
	case UpstreamComponent:
		u, err := ParseUpstream(vhost, value)
		return u.URIs, err
	case UpstreamSetComponent:
		if name == AllUpstreams {
			return nil, fmt.Errorf("the set %q is built in, and holds every upstream", name)
		}
		_, err := ParseUpstreamSet(value)
		return nil, err
	}
	return nil, fmt.Errorf("component %.64q not found", component)
}
