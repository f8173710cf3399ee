package grouptest

import (
	"slices"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/wal"
)

// Cluster is a [group.Cluster] without other nodes. It commits what the leader has synced, unless its Gate holds that back, and records
// what the leader asks of it. Each broker that is opened with it begins a new term. The zero value has a lease and unlimited room.
type Cluster struct {
	Gate
	// Alone makes Damaged return false, as in a cluster with one member.
	Alone bool
	// Upgrading makes Level return that of the last release.
	Upgrading bool
	// OnAppend, if set, is called for each batch with the append lock held.
	OnAppend func(wal.Stored)

	unleased atomic.Bool
	full     atomic.Bool
	disks    atomic.Pointer[group.Disks]
	term     atomic.Pointer[ledTerm]
	terms    atomic.Uint64
	uploads  atomic.Uint64
	index    atomic.Uint64 // of the last batch

	asked struct {
		sync.Mutex
		damage    []error
		handOvers []string
	}
}

// ledTerm is a term and its log.
type ledTerm struct {
	*group.Term
	log *wal.Log
}

// Member implements group.Cluster.
func (c *Cluster) Member() *wal.Member {
	c.term.Store(nil)
	return &wal.Member{
		Term: c.terms.Add(1), Next: max(c.index.Load()+1, 2),
		Appended: func(s wal.Stored) {
			c.index.Store(s.Index)
			if c.OnAppend != nil {
				c.OnAppend(s)
			}
		},
		Committed: func() segment.LSN {
			if t := c.term.Load(); t != nil {
				return t.Safe()
			}
			return 0
		},
		Needed: func() segment.LSN { return 0 },
	}
}

// Began implements group.Cluster.
func (c *Cluster) Began(t *group.Term, log *wal.Log) { c.term.Store(&ledTerm{t, log}) }

// Synced implements group.Cluster.
func (c *Cluster) Synced() {
	if t := c.term.Load(); t != nil {
		lsn := t.log.Synced()
		c.Replicate(func() { t.Commit(lsn) })
	}
}

// Backlog implements group.Cluster.
func (c *Cluster) Backlog() <-chan struct{} { return nil }

// Leased implements group.Cluster.
func (c *Cluster) Leased() bool { return !c.unleased.Load() }

// Full implements group.Cluster.
func (c *Cluster) Full() bool { return c.full.Load() }

// Level implements group.Cluster.
func (c *Cluster) Level() int {
	if c.Upgrading {
		return group.BaseLevel
	}
	return group.LevelSuspension
}

// UploadsFrom implements group.Cluster.
func (c *Cluster) UploadsFrom(lsn segment.LSN) { c.uploads.Store(uint64(lsn)) }

// LeaderSendsFrom implements group.Cluster.
func (c *Cluster) LeaderSendsFrom() segment.LSN { return segment.LSN(c.uploads.Load()) }

// Disks implements group.Cluster.
func (c *Cluster) Disks() group.Disks {
	if disks := c.disks.Load(); disks != nil {
		return *disks
	}
	return group.Disks{}
}

// Damaged implements group.Cluster.
func (c *Cluster) Damaged(err error) bool {
	c.asked.Lock()
	defer c.asked.Unlock()
	c.asked.damage = append(c.asked.damage, err)
	return !c.Alone
}

// HandOver implements group.Cluster.
func (c *Cluster) HandOver(why string) {
	c.asked.Lock()
	defer c.asked.Unlock()
	c.asked.handOvers = append(c.asked.handOvers, why)
}

// The reasons that [Cluster.HandOvers] gives for SetLowOnDisk and OutOfSpace.
const (
	LowOnDisk  = "low on disk"
	OutOfSpace = "out of space"
)

// SetLowOnDisk implements group.Cluster.
func (c *Cluster) SetLowOnDisk(low bool) {
	if low {
		c.HandOver(LowOnDisk)
	}
}

// OutOfSpace implements group.Cluster.
func (c *Cluster) OutOfSpace() { c.HandOver(OutOfSpace) }

// SetLease gives or takes the lease.
func (c *Cluster) SetLease(leased bool) {
	c.unleased.Store(!leased)
	if leased {
		c.term.Load().LeaseRenewed()
	}
}

// SetFull sets the result of Full, and tells the leader.
func (c *Cluster) SetFull(full bool) {
	c.full.Store(full)
	c.term.Load().LeaseRenewed()
}

// SetDisks sets the result of Disks.
func (c *Cluster) SetDisks(disks group.Disks) { c.disks.Store(&disks) }

// EndTerm ends the current term. It reports false if none has begun since the last call of Member.
func (c *Cluster) EndTerm() bool {
	t := c.term.Load()
	if t != nil {
		t.End()
	}
	return t != nil
}

// Damage returns the arguments of Damaged so far.
func (c *Cluster) Damage() []error {
	c.asked.Lock()
	defer c.asked.Unlock()
	return slices.Clone(c.asked.damage)
}

// HandOvers returns the reasons of the handovers that were asked for so far.
func (c *Cluster) HandOvers() []string {
	c.asked.Lock()
	defer c.asked.Unlock()
	return slices.Clone(c.asked.handOvers)
}

// GiveUpBelow implements group.Cluster.
func (*Cluster) GiveUpBelow(segment.LSN) {}

// ReportErasing implements group.Cluster.
func (*Cluster) ReportErasing(group.Erasing) {}

// OthersErasing implements group.Cluster.
func (*Cluster) OthersErasing() []group.MemberErasing { return nil }
