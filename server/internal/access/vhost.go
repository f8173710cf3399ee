package access

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"
)

// VHost describes a virtual host: its name, and what operators say of it. Names are opaque (CONN-15).
type VHost struct {
	Name string
	// ID is the number by which the log's records name the host. The broker gives it out.
	ID          uint32
	Description string
	Tags        []string
	// DefaultQueueType is that of queues which are declared without one (QUEUE-18); empty means classic.
	DefaultQueueType string
	// Tracing says that publishes and deliveries are copied to amq.rabbitmq.trace.
	Tracing bool
	// Protected hosts are not to be deleted before the protection is lifted. Operators are told so by
	// their tools; a change that deletes the host is not refused.
	Protected bool
	// Headers says which of the broker's headers an operator has turned on or off.
	Headers HeaderUses
	// Group is the raft group that holds the host's queues. It never changes.
	Group int
	// Shards has the group of each shard, beginning with Group. It is nil unless the host is sharded, and never changes. For a new host
	// only its length counts.
	Shards []int
	// Shard is the shard that this State's group holds, unless the host is remote.
	Shard int
	// Cluster is the [Revision.Cluster] under which the host was created. It is empty if there was only one group.
	Cluster string
	// Remote says that the host belongs to another group than this State does. The broker sets it.
	Remote bool
	// Undos counts the deletions of the host that have been undone. It is the same host afterwards, and keeps its ID.
	Undos int
	// Undoing is set until such an undo is complete. Clients cannot connect meanwhile.
	Undoing bool
}

// HeaderUses has the settings of the headers that applications may also use for their own purposes.
type HeaderUses struct {
	TransactionID HeaderUse // x-transaction-id, unless the message has x-transaction-check or is a decision
	Sequence      HeaderUse // x-producer with x-sequence
}

// AnyOn reports whether an operator has turned a header on.
func (u HeaderUses) AnyOn() bool { return u.TransactionID == HeaderOn || u.Sequence == HeaderOn }

// HeaderUse says whether a header turns on its feature.
type HeaderUse uint8

// The settings of a header.
const (
	HeaderUnset HeaderUse = iota // off, unless the host has inherited the feature from an earlier release
	HeaderOff
	HeaderOn
)

// UseUnless converts the flags ignore_transaction_id and ignore_sequence of the API.
func UseUnless(ignored bool) HeaderUse {
	if ignored {
		return HeaderOff
	}
	return HeaderOn
}

// AnyGroup as the Group of a new virtual host lets the broker choose the group with the fewest hosts.
const AnyGroup = -1

// maxVHostName is the longest name that connection.open carries.
const maxVHostName = 255

func (v VHost) check() error {
	if v.Name == "" {
		return errors.New("the virtual host has no name")
	}
	if len(v.Name) > maxVHostName || !utf8.ValidString(v.Name) {
		return fmt.Errorf("virtual host name %.300q is not UTF-8 text of at most %d bytes", v.Name, maxVHostName)
	}
	return nil
}

func (v *VHost) equal(w *VHost) bool {
	return v.Name == w.Name && v.ID == w.ID && v.Description == w.Description && slices.Equal(v.Tags, w.Tags) &&
		v.DefaultQueueType == w.DefaultQueueType && v.Tracing == w.Tracing && v.Protected == w.Protected &&
		v.Group == w.Group && v.Cluster == w.Cluster && v.Remote == w.Remote && v.Headers == w.Headers &&
		v.Shard == w.Shard && slices.Equal(v.Shards, w.Shards) && v.Undos == w.Undos && v.Undoing == w.Undoing
}

func (v VHost) clone() VHost {
	v.Tags = slices.Clone(v.Tags)
	return v
}

// ChangesTo says for people how next differs from v.
func (v *VHost) ChangesTo(next *VHost) string {
	var all []string
	add := func(differs bool, format string, args ...any) {
		if differs {
			all = append(all, fmt.Sprintf(format, args...))
		}
	}
	state := map[bool]string{true: "on", false: "off"}
	add(v.Tracing != next.Tracing, "tracing %s", state[next.Tracing])
	add(v.Protected != next.Protected, "deletion protection %s", state[next.Protected])
	add(v.Description != next.Description, "description")
	add(!slices.Equal(v.Tags, next.Tags), "tags %.200q", strings.Join(next.Tags, ","))
	add(v.DefaultQueueType != next.DefaultQueueType, "default queue type %s", cmp.Or(next.DefaultQueueType, "classic"))
	add(v.Headers != next.Headers, "use of headers")
	add(v.Undoing && !next.Undoing, "opened after an undo")
	return cmp.Or(strings.Join(all, ", "), "no change")
}
