package topology

import (
	"log/slog"
	"sync"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/alarm"
	"github.com/millrace-mq/millrace/server/internal/broker/deadletter"
	"github.com/millrace-mq/millrace/server/internal/broker/events"
	"github.com/millrace-mq/millrace/server/internal/broker/past"
	"github.com/millrace-mq/millrace/server/internal/broker/tiering"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Config says whose topology it is.
type Config struct {
	State *state.State
	Log   func() *wal.Log // which may not be open when the registry is made
	Term  *group.Term     // for all appends and waits
	// Groups is nil on a single node.
	Groups Groups
	// Cluster is nil on a single node.
	Cluster group.Cluster
	// Letters tells new bindings what their exchange remembers.
	Letters *deadletter.Worker
	// Alarms has what a full disk has put off done later.
	Alarms *alarm.Watch
	// Events hears of all that has changed.
	Events *events.Publisher
	Limits *atomic.Pointer[access.NodeLimits] // they may change
	// KeepHistory keeps all records in the log until release is called, for one caller at a time. No lock may be held.
	KeepHistory func() (release func())
	// AwaitJournal returns when the log has all that has left the queues so far.
	AwaitJournal func() error
	// FlushJournal is like AwaitJournal, but gives up on a full disk or after an error.
	FlushJournal func()
	// Tier has the cold parts of streams. It may not exist when the registry is made.
	Tier func() *tiering.Tier
	// FirstStart is the first user: see [Registry.FirstStart].
	FirstStart access.FirstStart
	// HostDefaults are the limits and operator policies of new virtual hosts.
	HostDefaults definitions.HostDefaults
	// Now is the broker's time, in ms.
	Now func() int64
	// AccessChanged is called without a lock after each change of access, before the change is reported as done.
	AccessChanged func(before, after *access.State)
	// Changed is called after each change of a virtual host's topology, with the topology lock held.
	Changed func(*state.Host, *state.Change)
	// Gone hears which users and virtual hosts have been deleted: their connections must end.
	Gone   func(users map[string]bool, hosts []*state.Host)
	Stop   <-chan struct{} // closed when the broker stops
	Logger *slog.Logger
}

// Registry is what can be declared in a broker, and by whom. Safe for concurrent use.
type Registry struct {
	cfg          Config
	settings     settingLocks
	write        accessWrite
	searches     searches
	dryRuns      dryRuns
	partitioning partitioning
	sharers      sync.Map       // see [Host.share]
	schedules    past.Schedules // guarded by Config.KeepHistory

	QueuesCreated, QueuesDeleted atomic.Uint64                  // since the start
	Restored                     map[state.Cause]*atomic.Uint64 // messages since the start; the map is immutable
}

// New makes a registry of what a state has.
func New(cfg Config) *Registry {
	r := &Registry{cfg: cfg, Restored: map[state.Cause]*atomic.Uint64{state.Undo: {}, state.Backfill: {}, state.Rescue: {}, state.Seek: {}}}
	r.searches.byHost, r.dryRuns.byKey = make(map[*state.Host]*searchLine), make(map[dryRunKey]dryRun)
	return r
}

// Host is a virtual host whose topology can be changed.
type Host struct {
	*state.Host
	of        *Registry
	unlimited bool // changes may exceed the memory limits
}

// In is the registry's part that is in a virtual host.
func (r *Registry) In(h *state.Host) *Host { return &Host{Host: h, of: r} }

// host finds a virtual host; nil if there is none of the name.
func (r *Registry) host(name string) *Host {
	for _, h := range r.cfg.State.Hosts() {
		if h.Name == name {
			return r.In(h)
		}
	}
	return nil
}

// Caller is who wants something declared: a connection of a user to a virtual host.
type Caller struct {
	Host    *Host
	Permits *access.Cache
	Owner   Owner
	// Peer is the address that the caller comes from, for the log.
	Peer string
	// Plan is [access.Author.Plan] for the caller's changes.
	Plan int64
	// Ordinary is set for a user of the API who is no administrator. It limits undos: see undo_rights.go.
	Ordinary bool

	putsOff bool        // see PutOffSyncs
	owed    segment.LSN // the last record whose sync was put off
	// ChecksDeliveries says that the topic of each delivery is checked, so a binding may ask for more than is permitted.
	ChecksDeliveries bool
}

// PutOffSyncs lets bindings be made and removed without a wait for the disk, until AwaitSyncs is called. It is for a request with many
// of them and one answer.
func (c *Caller) PutOffSyncs() { c.putsOff = true }

// AwaitSyncs returns when all is safe that was changed since PutOffSyncs.
func (c *Caller) AwaitSyncs() error {
	owed := c.owed
	c.putsOff, c.owed = false, 0
	return c.settle(true, owed)
}

// WithoutSync makes or removes a binding without a wait for the disk. The caller must not tell the client that it is done.
func (c *Caller) WithoutSync(change func() error) error {
	c.putsOff = true
	defer func() { c.putsOff, c.owed = false, 0 }()
	return change()
}

// settle is [Registry.settle], unless that is put off.
func (c *Caller) settle(durable bool, lsn segment.LSN) error {
	if !c.putsOff {
		return c.Host.of.settle(durable, lsn)
	}
	if durable {
		c.owed = max(c.owed, lsn)
	}
	return nil
}

// author is the caller as the log names him.
func (c *Caller) author() access.Author {
	return access.Author{User: c.Permits.Subject().User, From: c.Peer, Plan: c.Plan}
}

// Owner is whom exclusive queues belong to.
type Owner interface {
	// Own hears of a queue that must be deleted when the owner goes.
	Own(*queue.Queue)
}

func (r *Registry) stopping() bool { return chans.Closed(r.cfg.Stop) }

// settle waits until a change of something durable is safe: its -ok is a promise like a confirm, and stands on the sync that
// AwaitSafe waits for.
//
// lsn is 0 if there was nothing to change. In a cluster that answer waits too, because another client's change may not be committed yet.
func (r *Registry) settle(durable bool, lsn segment.LSN) error {
	if lsn == 0 && r.cfg.Term.Cluster() != nil {
		lsn = r.cfg.Log().Last()
	}
	if !durable || lsn == 0 {
		return nil
	}
	return r.cfg.Term.AwaitSafe(lsn)
}
