package access

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"sync"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// The super streams and policies of a sharded virtual host concern all its shards, and no record spans groups. So the directory holds them:
// one record creates or deletes each, and every shard then adjusts its own topology.

// SharedKind says what a [Shared] is. The values are stored.
type SharedKind string

// The kinds of shared objects.
const (
	SuperStream    SharedKind = "super-stream"
	Policy         SharedKind = "policy"
	OperatorPolicy SharedKind = "operator-policy"
)

// Limits of one virtual host. Every group keeps a copy of the directory.
const (
	MaxShared           = 2000
	MaxSharedPartitions = 10_000
)

// SharedID identifies a shared object.
type SharedID struct {
	VHost string
	Kind  SharedKind
	Name  string
	// Number is random. It tells the object from earlier and later ones with its name.
	Number uint64
}

// Shared is a super stream or a policy. Immutable.
type Shared struct {
	SharedID
	// Settings are a policy's table, or the arguments of the partitions.
	Settings amqp.Table
	// Partitions are in the order over which clients hash.
	Partitions []Partition
	// Layout has the placement of each partition. If it is nil, all have the same Settings and Declarer, and of n shards, shard i mod n has
	// partition i.
	Layout   []Placement
	Declarer Identity
}

// Partition is a stream of a super stream, with its binding key.
type Partition struct{ Stream, Key string }

type sharedKey struct {
	kind SharedKind
	name string
}

// catalog has the shared objects of a virtual host. Immutable; the zero value is empty.
type catalog struct {
	objects map[sharedKey]*Shared
	// partitions maps the names of partitions to numbers that give their shards, modulo the count of those. It is built on first use,
	// because a replay makes many catalogs.
	partitions func() map[string]int
}

// with returns the catalog with an object, or without it if that is nil.
func (c catalog) with(key sharedKey, object *Shared) catalog {
	objects := writableCopy(c.objects)
	if objects[key] = object; object == nil {
		delete(objects, key)
	}
	return catalog{objects, sync.OnceValue(func() map[string]int {
		numbers := make(map[string]int)
		for _, one := range objects {
			for i, p := range one.Partitions {
				numbers[p.Stream] = one.ShardOf(i, math.MaxInt)
			}
		}
		return numbers
	})}
}

func (c catalog) has(id SharedID) bool {
	known := c.objects[sharedKey{id.Kind, id.Name}]
	return known != nil && known.SharedID == id
}

func (s *State) catalog(vhost string) catalog {
	if entry := s.vhosts[vhost]; entry != nil {
		return entry.shared
	}
	return catalog{}
}

// Shared returns a shared object, or nil.
func (s *State) Shared(vhost string, kind SharedKind, name string) *Shared {
	return s.catalog(vhost).objects[sharedKey{kind, name}]
}

// HasShared reports whether s has an object, and not merely one with its name.
func (s *State) HasShared(id SharedID) bool { return s.catalog(id.VHost).has(id) }

// AllShared returns the shared objects of a virtual host, by kind and name.
func (s *State) AllShared(vhost string) []*Shared {
	return slices.SortedFunc(maps.Values(s.catalog(vhost).objects), func(a, b *Shared) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Name, b.Name))
	})
}

// ShardOf returns the shard in which a queue belongs, and whether it is a partition of a shared super stream.
func (s *State) ShardOf(vhost, queue string) (shard int, partition bool) {
	c := s.catalog(vhost)
	if c.objects == nil {
		return 0, false
	}
	number, partition := c.partitions()[queue]
	return number % len(s.vhosts[vhost].vhost.Groups()), partition
}

// PutShared creates a shared object, replaces a policy, or adds partitions to a super stream. Repeating it is valid.
type PutShared struct{ *Shared }

// DeleteShared deletes a shared object, if it still exists.
type DeleteShared struct{ SharedID }

func (c PutShared) validate(s *State) error {
	v, _ := s.VHost(c.VHost)
	if v.Shards == nil {
		return fmt.Errorf("%w with shards: %q", ErrNoVHost, c.VHost)
	}
	all, known := s.catalog(c.VHost), s.Shared(c.VHost, c.Kind, c.Name)
	objects := len(all.objects)
	switch {
	case known == nil:
		known, objects = &Shared{}, objects+1
	case c.Kind != SuperStream:
		return nil
	case known.Number != c.Number:
		return refusal.StreamExists.Errorf("super stream '%s' exists already", c.Name)
	case !c.keeps(known, len(v.Shards)):
		return refusal.Errorf(refusal.Precondition, "super stream '%s' has gained a partition meanwhile; try again", c.Name)
	}
	for _, p := range c.Partitions {
		if _, taken := s.ShardOf(c.VHost, p.Stream); taken && !slices.Contains(known.Partitions, p) {
			return refusal.Errorf(refusal.Precondition, "stream '%s' is a partition of another super stream", p.Stream)
		}
	}
	if objects > MaxShared || all.objects != nil && len(all.partitions())+len(c.Partitions)-len(known.Partitions) > MaxSharedPartitions {
		return refusal.AtLimit(refusal.Precondition, "a sharded virtual host can have %d super streams and policies, and %d partitions", MaxShared, MaxSharedPartitions)
	}
	return nil
}

func (c DeleteShared) validate(s *State) error { return s.requireVHost(c.VHost) }

func (c PutShared) apply(d *draft) error {
	d.share(c.SharedID, c.Shared)
	return nil
}

func (c DeleteShared) apply(d *draft) error {
	if d.HasShared(c.SharedID) {
		d.share(c.SharedID, nil)
	}
	return nil
}

func (d *draft) share(id SharedID, object *Shared) {
	if known, ok := d.vhosts[id.VHost]; ok {
		entry := *known
		entry.shared = known.shared.with(sharedKey{id.Kind, id.Name}, object)
		d.changeVHosts()[id.VHost] = &entry
	}
}

func diffShared(changes []Change, old, next catalog) []Change {
	for _, one := range old.objects {
		if !next.has(one.SharedID) {
			changes = append(changes, DeleteShared{one.SharedID})
		}
	}
	for key, one := range next.objects {
		if !old.has(one.SharedID) || !slices.Equal(old.objects[key].Partitions, one.Partitions) {
			changes = append(changes, PutShared{one})
		}
	}
	return changes
}

func (id SharedID) encode(t amqp.Table) {
	t["vhost_name"], t["component"], t["name"], t["number"] = id.VHost, string(id.Kind), id.Name, int64(id.Number)
}

func (c PutShared) encode(t amqp.Table) {
	c.SharedID.encode(t)
	partitions := []any{}
	for _, p := range c.Partitions {
		partitions = append(partitions, p.Stream, p.Key)
	}
	t["settings"], t["partitions"] = c.Settings, partitions
	encodeDeclarer(t, c.Declarer)
	if c.Layout != nil {
		t["layout"] = encodeLayout(c.Layout)
	}
}

func readSharedID(f *schema.Fields) SharedID {
	return SharedID{f.Text("vhost_name"), SharedKind(f.Text("component")), f.Text("name"), uint64(f.Int("number"))}
}

func readShared(f *schema.Fields) *Shared {
	s := &Shared{
		SharedID: readSharedID(f), Settings: schema.Field[amqp.Table](f, "settings"),
		Declarer: readDeclarer(f),
	}
	for pair := range slices.Chunk(schema.Field[[]any](f, "partitions"), 2) {
		stream, isStream := pair[0].(string)
		key, isKey := pair[len(pair)-1].(string)
		f.Require(len(pair) == 2 && isStream && isKey, "partitions")
		s.Partitions = append(s.Partitions, Partition{stream, key})
	}
	s.Layout = readLayout(f, len(s.Partitions))
	return s
}
