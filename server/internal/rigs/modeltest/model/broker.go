package model

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
)

// Broker is the state of a broker.
type Broker struct {
	Hosts map[string]*Host
	Users map[string]User
	// Replicated says that another node follows the log.
	Replicated bool
	// Clustered says that transient messages and exchanges outlast a restart.
	Clustered bool
	// Aged is the last event that may be a minute old. A gap of a minute splits a series of removals.
	Aged Seq
	// Handlings are in the order in which they happened.
	Handlings []Handling
	// Secrets are the texts of erased messages, which no file may have. The caller adds them, and a restore takes them back.
	Secrets []string

	now       Seq
	forgotten Seq // events up to here may have left the history
	wiped     Seq // the same for the history that policies keep
	effects   Effects

	firstRestore, lastRestore Seq           // 0 if there was none
	abandoned                 map[sent]bool // deliveries before restores, which only the clients remember
}

// Seq numbers events in the order of the log.
type Seq int

// User is a user's login.
type User struct {
	Password, Tag string
}

// Permission is what a user may do in a virtual host, as regular expressions.
type Permission struct {
	Configure, Write, Read string
}

// Host is a virtual host.
type Host struct {
	Name             string
	Group            int // of raft
	DefaultType      Type
	Ignores          IgnoredHeaders
	Permissions      map[string]Permission
	Exchanges        map[string]Exchange
	Bindings         []Binding
	Queues           map[string]*Queue
	Policies         map[string]Policy
	OperatorPolicies map[string]Policy
	Parameters       map[ParameterName]Parameter
	Channels         map[Seq]*Channel
	Sessions         map[string]*Session
	Retained         map[string]*Message
	Branches         map[Seq]*Branch // open ones, and those whose outcome is remembered

	broker     *Broker
	created    Seq
	log        []*Message
	declared   map[string]Seq // of exchanges
	tenants    map[string]Seq // who declared them; 0 is Admin
	unroutable map[Seq]bool   // messages that wait for a rescue
	stranded   map[Seq]*Loss  // those of them that were committed after the deletion of their only queue

	lastStranded map[string]Seq // by the name of the deleted queue

	losses    []*Loss
	restarted bool    // since the last restore
	deaths    []death // wait for Settle
}

// IgnoredHeaders says which headers have no effect in a virtual host.
type IgnoredHeaders struct {
	TransactionID bool `json:"ignore_transaction_id"`
	Sequence      bool `json:"ignore_sequence"`
}

// Effects are the results of a change that the state does not show.
type Effects struct {
	// Deliveries are what consumers and MQTT clients receive.
	Deliveries []Delivery
	// Touched are the queues whose messages have changed, in the order of the changes.
	Touched []QueueName
	// DropsLetters reports that a dead letter has been dropped, which the operator must be told.
	DropsLetters bool
	// Unsynced reports that a crash may undo a part of the change, although the broker has answered.
	Unsynced bool
	// Unspecified is the reason why the change has more than one correct result, or empty. If it is set, the model is invalid.
	Unspecified string
}

// QueueName names a queue in a broker.
type QueueName struct {
	Host, Queue string
}

// Admin is the user whom a new broker has. The model assumes that nobody changes it.
const Admin = "guest"

// New returns a broker on a new data folder.
func New() *Broker {
	b := &Broker{Hosts: map[string]*Host{}, Users: map[string]User{Admin: {Password: Admin, Tag: "administrator"}}}
	b.PutHost("/", Classic)
	return b
}

// PutHost creates a virtual host in which Admin may do everything, or changes its default queue type.
func (b *Broker) PutHost(name string, defaultType Type) {
	if b.Hosts[name] == nil {
		b.Hosts[name] = &Host{
			Name: name, broker: b, created: b.now, Permissions: map[string]Permission{Admin: {".*", ".*", ".*"}},
			Exchanges: map[string]Exchange{"amq.direct": {Type: "direct", Durable: true}, TopicExchange: {Type: "topic", Durable: true}},
			Queues:    map[string]*Queue{}, Policies: map[string]Policy{}, OperatorPolicies: map[string]Policy{}, Parameters: map[ParameterName]Parameter{},
			Channels: map[Seq]*Channel{}, Sessions: map[string]*Session{}, Retained: map[string]*Message{}, Branches: map[Seq]*Branch{},
			declared: map[string]Seq{}, tenants: map[string]Seq{}, unroutable: map[Seq]bool{}, stranded: map[Seq]*Loss{},
			lastStranded: map[string]Seq{}, Ignores: IgnoredHeaders{true, true},
		}
	}
	b.Hosts[name].DefaultType = defaultType
}

// EmptiestGroup returns the first group with the fewest virtual hosts, not counting the new one that needs a group. Group 0 comes last.
func (b *Broker) EmptiestGroup(groups int, added *Host) int {
	counts := make([]int, groups)
	for _, h := range b.Hosts {
		if h != added {
			counts[h.Group]++
		}
	}
	for group := 1; group < groups; group++ {
		if counts[group] == slices.Min(counts) {
			return group
		}
	}
	return 0
}

// DeleteHost deletes a virtual host with its history. A later one of the same name inherits nothing.
func (b *Broker) DeleteHost(name string) { delete(b.Hosts, name) }

// DeleteUser deletes a user with all permissions. A later user of the same name does not own the user's parameters.
func (b *Broker) DeleteUser(name string) {
	delete(b.Users, name)
	for _, h := range b.Hosts {
		delete(h.Permissions, name)
		for key, p := range h.Parameters {
			p.OwnerDeleted = p.OwnerDeleted || p.Owner == name
			h.Parameters[key] = p
		}
	}
}

// Permits reports whether an expression of a permission covers a name. The empty name is the default exchange.
func Permits(expression, name string) bool {
	return expression != "" && regexp.MustCompile(expression).MatchString(cmp.Or(name, "amq.default"))
}

// Settle does what a broker does by itself after a change: it delivers, expires, drops and dead-letters until nothing is left to do.
// It returns the effects of all changes since the last call.
func (b *Broker) Settle() Effects {
	for _, h := range Sorted(b.Hosts) {
		h.settle()
	}
	effects := b.effects
	b.effects = Effects{}
	return effects
}

// Now returns the number of the latest event.
func (b *Broker) Now() Seq { return b.now }

func (b *Broker) next() Seq {
	b.now++
	return b.now
}

// unspecifiedIf notes that the current change has more than one correct result.
func (h *Host) unspecifiedIf(condition bool, reason string) {
	if condition {
		h.broker.effects.Unspecified = reason
	}
}

// Sorted returns the values of a map in the order of their keys, so that no result depends on Go's order of iteration.
func Sorted[K ~string | ~int, V any](m map[K]V) []V {
	values := make([]V, 0, len(m))
	for _, key := range slices.Sorted(maps.Keys(m)) {
		values = append(values, m[key])
	}
	return values
}
