package topology

import (
	"slices"

	"github.com/millrace-mq/millrace/internal/refusal"
	"github.com/millrace-mq/millrace/router"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// The directory describes every partition, so any shard can answer a declaration that changes nothing.

// RemotePartition is a partition in another shard.
type RemotePartition struct {
	Queue   queue.Declaration
	Binding router.Binding
	host    *Host
}

// FindRemotePartition returns nil unless a name is that of a partition in another shard. No lock may be held.
func (h *Host) FindRemotePartition(name string) *RemotePartition {
	if done := h.moveOf(name); done != nil {
		<-done
	}
	own, _ := h.Shard()
	directory := h.of.Access()
	if shard, partition := directory.ShardOf(h.Name, name); !partition || shard == own {
		return nil
	}
	for _, s := range directory.AllShared(h.Name) {
		if i := slices.IndexFunc(s.Partitions, func(p access.Partition) bool { return p.Stream == name }); i >= 0 {
			return &RemotePartition{partitionQueue(s, i), partitionBinding(s, i), h}
		}
	}
	return nil
}

// Info asks the partition's shard for its counts.
func (p *RemotePartition) Info() (QueueInfo, error) {
	h, name := p.host, p.Queue.Name
	directory := h.of.Access()
	v, _ := directory.VHost(h.Name)
	if shard, partition := directory.ShardOf(h.Name, name); partition {
		if info, err := h.of.cfg.Groups.CountQueue(v.Shards[shard], h.Name, name); err == nil {
			return info, nil
		}
	}
	return QueueInfo{Name: name}, h.NoQueue(name)
}

// RedeclareRemote answers a declaration that [Caller.EnsureQueue] has refused with an error, if it names a partition in another shard.
// Otherwise it returns that error.
func (c *Caller) RedeclareRemote(d QueueDeclaration, refused error) (*RemotePartition, QueueInfo, error) {
	d.Name = router.CleanName(d.Name)
	p := c.Host.FindRemotePartition(d.Name)
	if p == nil || d.Exclusive || d.Holder != nil || d.InOwnShard || c.mayDeclareQueue(&d) != nil {
		return nil, QueueInfo{}, refused
	}
	if !d.Passive && !d.AcceptsAny {
		if err := c.Host.checkEquivalent(&p.Queue, &queue.Declaration{Durable: d.Durable, AutoDelete: d.AutoDelete, Arguments: d.Arguments}); err != nil {
			return nil, QueueInfo{}, refusal.Errorf(refusal.Precondition, "%s; %s", textOf(err), c.Host.NoQueue(d.Name).Text)
		}
	}
	info, err := p.Info()
	if !d.Passive { // an application must be able to start while one shard has no leader
		err = nil
	}
	return p, info, err
}
