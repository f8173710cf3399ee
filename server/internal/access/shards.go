package access

import (
	"strconv"
	"strings"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/internal/schema"
)

// A sharded virtual host has one name and one id, and a part of its queues in each of several groups. So its permissions and limits hold in
// all of them. The first shard has all queues that are not partitions of a super stream: see shared.go.

// Groups returns the groups that hold the host, by shard. The caller must not change them.
func (v *VHost) Groups() []int {
	if v.Shards == nil {
		return []int{v.Group}
	}
	return v.Shards
}

// Place is a virtual host and one of its shards.
type Place struct {
	Host  VHost
	Shard int
}

// Group returns the group that holds the shard.
func (p *Place) Group() int { return p.Host.Groups()[p.Shard] }

// Remote reports whether the shard belongs to another group than the State does.
func (p *Place) Remote() bool { return p.Host.Remote || p.Host.Shard != p.Shard }

// Locate resolves a name that a client has given: that of a virtual host, which stands for its first shard, or a [schema.ShardName].
// If there is no such place, the result has only the name.
func (s *State) Locate(name string) (_ Place, ok bool) {
	if v, ok := s.VHost(name); ok {
		return Place{Host: v}, true
	}
	dot := strings.LastIndexByte(name, '.')
	v, _ := s.VHost(name[:max(dot, 0)])
	if shard, _ := strconv.Atoi(name[dot+1:]); shard >= 0 && shard < len(v.Shards) && name == schema.ShardName(v.Name, shard) {
		return Place{v, shard}, true
	}
	return Place{Host: VHost{Name: name}}, false
}

// checkShardNames refuses a virtual host that would share a name with a shard.
func (s *State) checkShardNames(v *VHost) error {
	if p, _ := s.Locate(v.Name); p.Host.Name != v.Name {
		return refusal.Errorf(refusal.Precondition, "the name '%s' belongs to shard %d of virtual host '%s'", v.Name, p.Shard, p.Host.Name)
	}
	for shard := range v.Shards {
		switch name := schema.ShardName(v.Name, shard); {
		case s.vhosts[name] != nil:
			return refusal.Errorf(refusal.Precondition, "shard %d needs the name '%s', which another virtual host has", shard, name)
		case len(name) > maxVHostName:
			return refusal.Errorf(refusal.Precondition, "the name of shard %d would exceed %d bytes", shard, maxVHostName)
		}
	}
	return nil
}
