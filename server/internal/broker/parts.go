package broker

import (
	"context"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker/events"
	"github.com/millrace-mq/millrace/server/internal/broker/topology"
	"github.com/millrace-mq/millrace/server/internal/rules/definitions"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/server/internal/store"
	"github.com/millrace-mq/millrace/wal"
)

// These methods expose the parts of the store and the registry that front ends and operators need.

// Hosts returns the virtual hosts. The caller must not modify the slice.
func (b *Broker) Hosts() []*state.Host { return b.state.Hosts() }

// In returns a handle for changing the topology of a virtual host.
func (b *Broker) In(h *state.Host) *topology.Host { return b.registry.In(h) }

// Registry returns the broker's virtual hosts, for changes that no existing host can make.
func (b *Broker) Registry() *topology.Registry { return b.registry }

// Control authenticates users and checks their permissions.
func (b *Broker) Control() *access.Control { return b.state.Control }

// Access returns the current users, permissions and virtual hosts.
func (b *Broker) Access() *access.State { return b.state.Control.State() }

// ChangeAccess calls [topology.Registry.ChangeAccess].
func (b *Broker) ChangeAccess(c ...access.Change) error { return b.registry.ChangeAccess(c...) }

// ChangeAccessBy calls [topology.Registry.ChangeAccessBy].
func (b *Broker) ChangeAccessBy(author access.Author, c ...access.Change) error {
	return b.registry.ChangeAccessBy(author, c...)
}

// HasData calls [topology.Registry.HasData].
func (b *Broker) HasData() bool { return b.registry.HasData() }

// ApplyDefinitions calls [topology.Registry.ApplyDefinitions] with the settings locked.
func (b *Broker) ApplyDefinitions(d, previous *definitions.Definitions) error {
	defer b.registry.LockSettings("", false)()
	return b.registry.ApplyDefinitions(d, previous)
}

// DefinePart calls [topology.Registry.DefinePart] with the settings locked.
func (b *Broker) DefinePart(p *definitions.Part) (definitions.Outcome, error) {
	defer b.registry.LockSettings("", false)()
	return b.registry.DefinePart(p)
}

// SafeAccess calls [topology.Registry.SafeAccess].
func (b *Broker) SafeAccess() (*access.State, segment.LSN, error) { return b.registry.SafeAccess() }

// CopyDirectory calls [topology.Registry.CopyDirectory].
func (b *Broker) CopyDirectory(directory *access.State) error {
	return b.registry.CopyDirectory(directory)
}

// ReclaimHosts calls [topology.Registry.ReclaimHosts].
func (b *Broker) ReclaimHosts(lost []access.VHost) error { return b.registry.ReclaimHosts(lost) }

// ImportEvents calls [events.Publisher.Import].
func (b *Broker) ImportEvents(e []events.Exported) (heard bool, err error) { return b.events.Import(e) }

// Log returns the log, for monitoring. Front ends use Synced and AwaitSafe instead.
func (b *Broker) Log() *wal.Log { return b.log }

// Synced returns the last record that is safe enough to confirm: see [group.Term.Safe].
func (b *Broker) Synced() segment.LSN { return b.term.Safe() }

// AwaitSafe waits until a record is safe enough to confirm.
func (b *Broker) AwaitSafe(lsn segment.LSN) error { return b.term.AwaitSafe(lsn) }

// Leads reports whether this node is the leader. A single node is until it closes.
func (b *Broker) Leads() bool { return b.term.Leased() }

// AwaitAllSafe calls AwaitSafe for the last record appended.
func (b *Broker) AwaitAllSafe() error { return b.AwaitSafe(b.log.Last()) }

// Checkpointed returns the last record that the latest checkpoint covers.
func (b *Broker) Checkpointed() segment.LSN { return b.state.Index.Mark() }

// CompactionStats calls [store.Compactor.Stats].
func (b *Broker) CompactionStats() store.CompactionStats { return b.store.Compactor.Stats() }

// HistoryReach says how far back the log reaches.
func (b *Broker) HistoryReach() *store.HistoryReach { return b.store.Floor.Reach() }

// HistoryFloor returns the record from which on the log keeps consumed messages too.
func (b *Broker) HistoryFloor() segment.LSN { return b.state.History().Floor }

// DiskUse says what takes the space of the log.
func (b *Broker) DiskUse() store.DiskUse { return b.store.DiskUse() }

// Backup calls [store.Backups.Write].
func (b *Broker) Backup(ctx context.Context, to string) (store.Backup, error) {
	return b.store.Backups.Write(ctx, to)
}

// CopyIndex calls [store.Backups.CopyIndex] after a checkpoint, so that the copy has what the queues hold now.
func (b *Broker) CopyIndex(name string) error {
	if err := b.store.Checkpoints.WriteNow(); err != nil {
		return err
	}
	return b.store.Backups.CopyIndex(name)
}

// SerialTimes holds the time spent in the broker's serial sections. The times of the append lock are in [wal.Stats].
type SerialTimes struct{ StateHeld, StateWaited, Confirming time.Duration }

// SerialTimes returns the sums since the start.
func (b *Broker) SerialTimes() SerialTimes {
	held, waited := b.state.Locks.Times()
	return SerialTimes{held, waited, b.confirms.timeSpent()}
}

// Filling calls [store.Store.Filling].
func (b *Broker) Filling(period time.Duration) store.Filling { return b.store.Filling(period) }

// RoomForPublishers calls [store.Disk.RoomForPublishers].
func (b *Broker) RoomForPublishers() int64 { return b.store.Disk.RoomForPublishers() }
