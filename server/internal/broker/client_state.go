package broker

import (
	"errors"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
	"github.com/millrace-mq/millrace/server/internal/state"
	"github.com/millrace-mq/millrace/wal"
)

// Some front ends store client state, or promise that a settlement is final. Such changes join the connection's next batch and are atomic
// with its messages. They are numbered like publishes, so [Sink.Confirm] reports when they are safe.

// StateWatcher is called for each change of client state, with the record that now holds the key's value, or 0 if the key was
// removed. Calls come in log order with the virtual host's state lock held, so the watcher must not block.
type StateWatcher func(vh *VHost, key string, lsn segment.LSN)

// WatchClientState sets the watcher for the keys with a registered prefix. The watcher is not called for earlier changes.
func (b *Broker) WatchClientState(prefix schema.KeyPrefix, w StateWatcher) {
	b.stateWatchers[prefix].Store(&w)
}

// AwaitStateWatchers returns once the watchers know of all changes that have been appended. A batch takes the state lock during its
// append, and keeps it until it has called them.
func (vh *VHost) AwaitStateWatchers() {
	vh.LockQueues()
	vh.UnlockQuiet()
}

// ClientState implements [state.Leader].
func (vh *VHost) ClientState(key string, lsn segment.LSN) {
	if w := vh.broker.stateWatchers[schema.PrefixOf(key)].Load(); w != nil {
		(*w)(vh, key, lsn)
	}
}

// Remember stores a value under a key of at most 255 bytes, replacing any earlier one. [topology.Host.HoldClientState] must have been
// called.
func (s *Session) Remember(key string, value []byte) {
	s.stageState(func(b *state.Batch, now int64) { b.Remember(s.connection.host, key, value, now) })
}

// Forget removes a key.
func (s *Session) Forget(key string) {
	s.stageState(func(b *state.Batch, now int64) { b.Forget(s.connection.host, key, now) })
}

func (s *Session) stageState(add func(*state.Batch, int64)) {
	c := s.connection
	s.Confirms.number()
	add(&c.batch, c.vhost.broker.Now())
	s.Confirms.awaitSync(c.batch.Messages())
}

// StateChange stores a value under a key, or removes the key if Value is nil.
type StateChange struct {
	Key   string
	Value []byte
}

// StoreState logs changes of client state as one batch that belongs to no connection. It starts a sync and does not wait for it. The
// caller must be the only one that changes these keys. A deleted virtual host stores nothing. On a full disk it fails with
// [wal.ErrFull] once client state has used its share of the log's reserve.
func (vh *VHost) StoreState(changes ...StateChange) error {
	changes = slices.DeleteFunc(slices.Clone(changes), func(c StateChange) bool { return c.Value == nil && vh.ClientKeys.Record(c.Key) == 0 })
	if len(changes) == 0 {
		return nil
	}
	err := vh.HoldClientState()
	if vh.broker.VHost(vh.Name) != vh {
		return nil
	} else if err != nil {
		return err
	}
	var batch state.Batch
	h, now := vh.Host.Host, vh.broker.Now()
	batch.Begin(h)
	for _, c := range changes {
		if c.Value == nil {
			batch.Forget(h, c.Key, now)
		} else {
			batch.Remember(h, c.Key, c.Value, now)
		}
	}
	batch.Durable = true
	if _, err = batch.Commit(vh.broker.term, h); err == nil {
		vh.broker.stateReserve.reset()
	} else if errors.Is(err, wal.ErrFull) {
		removes := !slices.ContainsFunc(changes, func(c StateChange) bool { return c.Value != nil })
		if batch.Vital = vh.broker.stateReserve.take(batch.Len(), removes, vh.broker.cfg.SegmentSize); batch.Vital {
			_, err = batch.Commit(vh.broker.term, h)
		}
	}
	if err != nil {
		return err
	}
	vh.UnlockAndDispatch()
	return nil
}

// LoadState returns the value under a key, or nil. The caller must be the only one that changes the key.
func (vh *VHost) LoadState(key string) (value []byte, err error) {
	record := vh.ClientKeys.Record(key)
	if record == 0 {
		return nil, nil
	}
	view := vh.broker.NewView()
	defer view.Release()
	err = view.Read(record, func(r segment.Record) error {
		_, borrowed, _, err := state.StateValue(r)
		value = slices.Clone(borrowed)
		return err
	})
	if err != nil && vh.broker.historyAwaitsRepair(record) {
		return nil, ErrNotLeader
	}
	return value, err
}

// DropState calls [state.ClientKeys.Drop] with the state lock held.
func (vh *VHost) DropState(key string, record segment.LSN) {
	vh.LockQueues()
	defer vh.UnlockAndDispatch()
	vh.Host.ClientKeys.Drop(key, record)
}

// Claim removes a delivery from its queue and, unless key is empty, stores a value in the same batch. Any goroutine may call it. The client
// may be sent the message once the returned record is safe.
func (c *Connection) Claim(d *queue.Delivery, from segment.QueueID, key string, value []byte) (segment.LSN, error) {
	var batch state.Batch
	b := c.vhost.broker
	if key != "" {
		batch.RememberMessage(c.host, key, value, d.LSN, b.Now())
	}
	batch.Vital = true // consumers free disk space, and each holds few such values
	batch.AppendSettle(b.Now(), c.host.ID, from, segment.SettleAck, []segment.Range{{From: d.LSN, To: d.LSN}})
	stored, err := batch.Commit(b.term, c.host)
	if err != nil {
		return 0, err
	}
	defer c.vhost.UnlockAndDispatch()
	return stored.Last, d.Session.Settle(d.Tag, false, queue.Acked)
}
