package router

import "math"

// The arguments of a FederationUpstream exchange.
const (
	// MaxHopsArgument stops messages that have crossed this many federation links.
	MaxHopsArgument = "x-max-hops"
	// DownstreamNameArgument and DownstreamVHostArgument stop messages that have been in this cluster and virtual host.
	DownstreamNameArgument  = "x-downstream-name"
	DownstreamVHostArgument = "x-downstream-vhost"
)

// federationMatcher is a fanout for the messages that may go on to a downstream broker. An argument that is missing or has the wrong type
// stops nothing: older logs may have such declarations.
type federationMatcher[Q comparable] struct {
	fanoutMatcher[Q]
	maxHops        int64
	cluster, vhost string
	named          bool // both are given
}

func newFederationMatcher[Q comparable](arguments map[string]any) *federationMatcher[Q] {
	m := &federationMatcher[Q]{maxHops: math.MaxInt64}
	if n, ok := integer(arguments[MaxHopsArgument]); ok {
		m.maxHops = n
	}
	cluster, hasCluster := arguments[DownstreamNameArgument].(string)
	vhost, hasVHost := arguments[DownstreamVHostArgument].(string)
	m.cluster, m.vhost, m.named = cluster, vhost, hasCluster && hasVHost
	return m
}

func (m *federationMatcher[Q]) match(s *Scratch[Q]) {
	s.dependOn(OnMessage)
	if s.message.Trail != nil {
		if hops, visited := s.message.Trail(m.cluster, m.vhost); hops > 0 && int64(hops) >= m.maxHops || visited && m.named {
			return
		}
	}
	s.take(m.targets)
}
