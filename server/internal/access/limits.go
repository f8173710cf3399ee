package access

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/refusal"
)

// Limit names a limit of a user or a virtual host.
type Limit string

// The limits. RabbitMQ has the first two of virtual hosts (LIM-01), the first and the third of users (LIM-02).
const (
	MaxConnections Limit = "max-connections"
	MaxQueues      Limit = "max-queues"
	MaxChannels    Limit = "max-channels"
	// MaxPublishRate and MaxPublishBytes are how many messages, and bytes of their bodies, may be published a second by all
	// connections together.
	MaxPublishRate  Limit = "max-publish-rate"
	MaxPublishBytes Limit = "max-publish-bytes"
	// MaxStoredBytes is the total size of the bodies in a virtual host's queues at which publishing stops.
	MaxStoredBytes Limit = "max-stored-bytes"
	// MaxObjectMemory and MaxClientMemory replace a virtual host's default share of the broker's memory, in bytes. The first covers what
	// outlasts a connection, and the second what ends with it.
	MaxObjectMemory Limit = "max-object-memory"
	MaxClientMemory Limit = "max-client-memory"
)

// VHostLimits and UserLimits are the limits that a virtual host and a user can have.
var (
	VHostLimits = []Limit{MaxConnections, MaxChannels, MaxQueues, MaxPublishRate, MaxPublishBytes, MaxStoredBytes, MaxObjectMemory, MaxClientMemory}
	UserLimits  = []Limit{MaxConnections, MaxChannels, MaxQueues, MaxPublishRate, MaxPublishBytes}
)

// Limits says how many there may be: a negative number is no limit, as is a missing one; 0 is none at all.
type Limits map[Limit]int64

// check refuses limits that are not among the known ones, in RabbitMQ's words.
func (l Limits) check(known []Limit) error {
	var unknown []string
	for _, name := range slices.Sorted(maps.Keys(l)) {
		if !slices.Contains(known, name) {
			unknown = append(unknown, fmt.Sprintf("{<<%q>>,%d}", name, l[name]))
		}
	}
	if len(unknown) > 0 {
		//lint:ignore ST1005 it is what RabbitMQ's HTTP API says
		return fmt.Errorf("Unrecognised terms [%s] in limits", strings.Join(unknown, ","))
	}
	return nil
}

// NodeLimits are limits of the whole broker (LIM-03). Zero is no limit.
type NodeLimits struct {
	Connections         int
	Channels            int
	ConsumersPerChannel int
	Queues              int
	Exchanges           int
}

// Connections counts the open connections, without the new one.
type Connections struct {
	OnNode, InVHost, OfUser int
	// VHostDown says that the virtual host exists but does not work.
	VHostDown bool
}

// CheckConnection refuses a connection.open (CONN-13). Errors are *refusal.Error.
func (s *State) CheckConnection(who Subject, open Connections, node NodeLimits) error {
	if node.Connections > 0 && open.OnNode >= node.Connections {
		return refusal.AtLimit(refusal.NotAllowed, "connection refused: node connection limit (%d) is reached", node.Connections)
	}
	entry, ok := s.vhosts[who.VHost]
	if !ok {
		return refusal.Errorf(refusal.NotAllowed, "vhost %s not found", who.VHost)
	}
	if entry.vhost.Undoing {
		return refusal.Errorf(refusal.NotAllowed, "vhost '%s' is being restored; if 'millrace undo' has failed, run it again", who.VHost)
	}
	if limit, ok := s.VHostLimit(who.VHost, MaxConnections); ok && int64(open.InVHost) >= limit {
		return refusal.AtLimit(refusal.NotAllowed,
			"access to vhost '%s' refused for user '%s': connection limit (%d) is reached", who.VHost, who.User, limit)
	}
	if limit, ok := s.UserLimit(who.User, MaxConnections); ok && int64(open.OfUser) >= limit {
		return refusal.AtLimit(refusal.NotAllowed, "connection refused for user '%s': user connection limit (%d) is reached", who.User, limit)
	}
	if who.Authority == nil && !s.MayEnter(who.User, who.VHost) { // another authority was asked before
		return refusal.Errorf(refusal.NotAllowed, "access to vhost '%s' refused for user '%s'", who.VHost, who.User)
	}
	if open.VHostDown {
		return refusal.Errorf(refusal.Broken,
			"access to vhost '%s' refused for user '%s': vhost '%s' is down", who.VHost, who.User, who.VHost)
	}
	return nil
}

// Channels counts the open channels, without the new one.
type Channels struct{ InVHost, OfUser int }

// CheckChannel refuses a channel if a limit of the user or of the virtual host is reached (CHAN-06). Errors are
// *refusal.Error.
func (s *State) CheckChannel(who Subject, open Channels) error {
	if limit, ok := s.UserLimit(who.User, MaxChannels); ok && int64(open.OfUser) >= limit {
		return refusal.AtLimit(refusal.NotAllowed,
			"number of channels opened for user '%s' has reached the maximum allowed user limit of %d", who.User, limit)
	}
	if limit, ok := s.VHostLimit(who.VHost, MaxChannels); ok && int64(open.InVHost) >= limit {
		return refusal.AtLimit(refusal.NotAllowed,
			"number of channels opened in vhost '%s' has reached the maximum allowed limit of %d", who.VHost, limit)
	}
	return nil
}

// LimitsRate reports whether there is a limit of how fast, or how much, a user may publish in a virtual host.
func (s *State) LimitsRate(who Subject) bool {
	for _, name := range [...]Limit{MaxPublishRate, MaxPublishBytes, MaxStoredBytes} {
		if _, ok := s.UserLimit(who.User, name); ok {
			return true
		}
		if _, ok := s.VHostLimit(who.VHost, name); ok {
			return true
		}
	}
	return false
}

// UserLimit returns one limit of a user; ok is false if there is none.
func (s *State) UserLimit(name string, l Limit) (n int64, ok bool) {
	if a, exists := s.users[name]; exists {
		n, ok = a.limits[l]
	}
	return n, ok && n >= 0
}

// VHostLimit returns one limit of a virtual host; ok is false if there is none.
func (s *State) VHostLimit(name string, l Limit) (n int64, ok bool) {
	if d, exists := s.vhosts[name]; exists {
		n, ok = d.limits[l]
	}
	return n, ok && n >= 0
}

// Queues counts the declared queues, without the new one.
type Queues struct{ InVHost, OfUser int }

// CheckQueue refuses a new queue if a limit of the virtual host or of the user is reached (QUEUE-17). Errors are *refusal.Error.
func (s *State) CheckQueue(who Subject, queue string, declared Queues) error {
	if limit, ok := s.VHostLimit(who.VHost, MaxQueues); ok && int64(declared.InVHost) >= limit {
		return refusal.AtLimit(refusal.Precondition,
			"cannot declare queue '%s': queue limit in vhost '%s' (%d) is reached", queue, who.VHost, limit)
	}
	if limit, ok := s.UserLimit(who.User, MaxQueues); ok && int64(declared.OfUser) >= limit {
		return refusal.AtLimit(refusal.Precondition,
			"cannot declare queue '%s': queue limit of user '%s' (%d) is reached", queue, who.User, limit)
	}
	return nil
}

// CheckChannel refuses a channel if the node's limit is reached, given the open ones. node is its name (CHAN-06). Errors
// are *refusal.Error.
func (n NodeLimits) CheckChannel(node string, open int) error {
	if n.Channels > 0 && open >= n.Channels {
		return refusal.AtLimit(refusal.NotAllowed,
			"number of channels opened on node '%s' has reached the maximum allowed limit of %d", node, n.Channels)
	}
	return nil
}

// CheckConsumer refuses a consumer if the limit of a channel is reached, given its consumers (CONS-09). Errors are
// *refusal.Error.
func (n NodeLimits) CheckConsumer(onChannel int) error {
	if n.ConsumersPerChannel > 0 && onChannel >= n.ConsumersPerChannel {
		return refusal.AtLimit(refusal.NotAllowed,
			"reached maximum (%d) of consumers per channel", n.ConsumersPerChannel)
	}
	return nil
}

// CheckQueue refuses a new queue if the node's limit is reached, given the queues of all virtual hosts (QUEUE-17).
// Errors are *refusal.Error.
func (n NodeLimits) CheckQueue(queue string, declared int) error {
	if n.Queues > 0 && declared >= n.Queues {
		return refusal.AtLimit(refusal.Precondition,
			"cannot declare queue '%s': queue limit in cluster (%d) is reached", queue, n.Queues)
	}
	return nil
}

// CheckExchange refuses a new exchange if the node's limit is reached, given the exchanges of all virtual hosts
// (EXCH-12). Errors are *refusal.Error.
func (n NodeLimits) CheckExchange(vhost, exchange string, declared int) error {
	if n.Exchanges > 0 && declared >= n.Exchanges {
		return refusal.AtLimit(refusal.Precondition,
			"cannot declare exchange '%s' in vhost '%s': exchange limit of %d is reached", exchange, vhost, n.Exchanges)
	}
	return nil
}
