package broker

import (
	"errors"
	"fmt"

	"github.com/millrace-mq/millrace/internal/chans"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/group"
	"github.com/millrace-mq/millrace/wal"
)

// ErrNotLeader matches the errors of requests that this node cannot finish, because it no longer leads its cluster or is about to stop
// leading. The request may or may not have taken effect. A front end must make its client reconnect, and must not report a refusal.
var ErrNotLeader = group.ErrNotLeader

// NodeName returns the node's name as clients see it, such as millrace@a.
func (b *Broker) NodeName() string { return b.events.Node() }

// TermDone is closed when the broker's term has ended. On a single node only Close ends it.
func (b *Broker) TermDone() <-chan struct{} { return b.term.Done() }

// clusterChanged is called when the lease is back, or the cluster's disks have filled up or got room.
// It does not block.
func (b *Broker) clusterChanged() {
	b.syncedDispatcher.wake()
	chans.Signal(b.clusterNews)
}

// watchCluster connects the disk alarm and the cluster. It stops the broker when the term ends, which ends
// every wait for the broker's goroutines.
func (b *Broker) watchCluster() {
	for {
		_, alarmsChanged := b.alarms.Look()
		b.reportDiskSpace()
		select {
		case <-b.stop:
			return
		case <-b.term.Done():
			b.Stop()
			return
		case <-b.clusterNews:
			b.alarms.SetPeersFull(b.cfg.Cluster.Full())
		case <-alarmsChanged:
		}
	}
}

// logKeeping makes a cluster keep transient messages and exchanges. A single node that has a cluster's folder ends that.
// An offline tool does not, because a cluster may yet start from a restored folder.
func (b *Broker) logKeeping() error {
	clustered := b.cfg.Cluster != nil
	if b.cfg.offline || b.state.KeepsTransient() == clustered {
		return nil
	}
	return b.state.CommitKeeping(b.term, clustered)
}

// mayDeliver reports whether a cluster's leader may hand out messages now. Without the lease, another leader might deliver the same ones.
func (b *Broker) mayDeliver() bool { return !b.handover.paused.Load() && b.term.Leased() }

// awaitLease waits until the lease is back, deliveries pause, or the term has ended. It polls, because that is rare: a leader without a
// lease resigns within seconds.
func (c *Connection) awaitLease() error {
	term := c.vhost.broker.term
	c.pollInTerm(func() bool { return term.Leased() || c.vhost.broker.handover.paused.Load() || c.RelayInterrupted() })
	if term.Ended() || c.RelayInterrupted() {
		return ErrNotLeader
	}
	return nil
}

// awaitCommitted waits until a cluster has committed the whole log. On a single node it does nothing.
func (b *Broker) awaitCommitted() error {
	if b.cfg.Cluster == nil {
		return nil
	}
	return b.AwaitAllSafe()
}

// readableTo returns the last record that a browser may be shown. In a cluster, the next leader may give later numbers to other records.
func (b *Broker) readableTo() segment.LSN {
	if b.cfg.Cluster == nil {
		return ^segment.LSN(0)
	}
	return b.term.Safe()
}

// replayFloor returns the record below which a replay does not begin. In a cluster, other nodes may lack what is below the history floor.
func (b *Broker) replayFloor() segment.LSN {
	if b.cfg.Cluster == nil {
		return 0
	}
	return b.state.History().Floor
}

// AwaitsRepair is called after a record that is still needed could not be read. It reports whether only this node's copy is at fault. If
// so, the cluster has been notified, and the caller must leave the message for the next leader: logging its removal would delete the intact
// copies too. The result is always false on a single node. The caller may hold any lock.
//
// It reads the record again. A record with a valid checksum is the same on all nodes, so a failure to decode it calls for no repair.
func (b *Broker) AwaitsRepair(lsn segment.LSN) bool {
	return b.cfg.Cluster != nil && b.reportFault(b.verify(lsn))
}

// mayBeReadLater reports whether a failed read may succeed after a retry or a repair.
func (b *Broker) mayBeReadLater(lsn segment.LSN, err error) bool {
	return err != nil && (b.historyAwaitsRepair(lsn) || errors.Is(err, wal.ErrUnreadable))
}

// historyAwaitsRepair is AwaitsRepair for a record that the log may have retired.
func (b *Broker) historyAwaitsRepair(lsn segment.LSN) bool {
	if b.cfg.Cluster == nil {
		return false
	}
	err := b.verify(lsn)
	return !errors.Is(err, wal.ErrGone) && b.reportFault(err)
}

// verify reads every byte of a record.
func (b *Broker) verify(lsn segment.LSN) error {
	view := b.NewView()
	defer view.Release()
	return view.Read(lsn, func(r segment.Record) error {
		if !r.Valid() {
			return fmt.Errorf("record %d: %w", lsn, segment.ErrCorrupt)
		}
		return nil
	})
}

// reportFault passes the result of verify to the cluster, and reports whether the record is left to another node.
func (b *Broker) reportFault(err error) bool {
	switch {
	case errors.Is(err, wal.ErrUnreadable): // the disk may read it later, so this node's folder is not given up
		b.cfg.Cluster.HandOver("its disk cannot read the log")
		return true
	case errors.Is(err, segment.ErrCorrupt), errors.Is(err, wal.ErrGone):
		return b.cfg.Cluster.Damaged(err)
	}
	return false
}

// reportDiskSpace asks for another leader while this node's disk raises the alarm, and withdraws the request afterwards. A journal that
// waits for disk space raises the alarm too.
func (b *Broker) reportDiskSpace() {
	if b.cfg.Cluster == nil {
		return
	}
	low := b.alarms.OwnDiskFull()
	b.cfg.Cluster.SetLowOnDisk(low)
	if low && b.journal.Full() { // not even acks can be logged
		b.cfg.Cluster.OutOfSpace()
	}
}
