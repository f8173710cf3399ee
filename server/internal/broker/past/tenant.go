package past

import (
	"bytes"
	"errors"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/state"
)

// Older versions could give a new virtual host the id of a deleted one, so the id in a record does not prove whose it is. They did so
// only after a restart, and every start writes a topology snapshot. A snapshot without the id therefore lies between the two hosts,
// and no record before it belongs to the present one. The exception is a host whose deletion has been undone. Snapshots from the time in
// between state that its id has been used, which those of the older versions do not.

// errFound ends a walk early.
var errFound = errors.New("found")

// lastAbsence returns the newest topology snapshot from a record on that lacks the host, or 0 if there is none.
func (h History) lastAbsence(from segment.LSN) (segment.LSN, error) {
	for f := range h.Log.SegmentsBackward(h.Log.Last() + 1) {
		if f.Base < from {
			break
		}
		if f.Continues || f.MessagesOnly {
			continue
		}
		if absent, err := h.absentAt(f.Base); absent || err != nil {
			return f.Base, err
		}
	}
	return 0, nil
}

// absentAt reports whether the snapshot that begins at a record lacks the host. An unfinished or damaged snapshot proves nothing, and
// a search that crosses damage is refused anyway.
func (h History) absentAt(lsn segment.LSN) (absent bool, err error) {
	cursor := h.Log.Cursor(lsn)
	defer cursor.Close()
	for next := lsn; err == nil && !absent && cursor.Next() && cursor.LSN() == next; next++ {
		err = cursor.Use(func(r segment.Record) error {
			if r.Kind() == segment.KindTopologySnapshot {
				return state.EachChange(r.Payload(), h.findHost)
			}
			absent = r.Kind() != segment.KindHorizon
			return nil
		})
	}
	if errors.Is(err, errFound) {
		return false, nil
	}
	return absent, errors.Join(err, cursor.Err())
}

// findHost returns errFound for the snapshot entry that creates the host, or shows that it has only been deleted for a while.
func (h History) findHost(entry []byte) error {
	if h.Host.WasDeleted.Load() && state.LastHostIn(entry) >= h.Host.ID {
		return errFound
	}
	if !bytes.Contains(entry, []byte(schema.PutVHost)) || !bytes.Contains(entry, []byte(h.Host.Name)) {
		return nil
	}
	t, op, err := state.DecodeRecord(entry)
	if err != nil || op != schema.PutVHost {
		return err
	}
	c, err := access.Decode(t)
	if put, ok := c.(access.PutVHost); ok && put.VHost.ID == h.Host.ID && !put.VHost.Remote {
		return errFound
	}
	return err
}

// Created returns the record that created the host, or 0 if the host is older than the log's topology snapshots.
func (h History) Created() (created segment.LSN, err error) {
	from, err := h.lastAbsence(0)
	if from == 0 || err != nil {
		return 0, err
	}
	err = h.walk(from, h.Log.Last(), func(r segment.Record, _ []segment.QueueID) error {
		if r.VHost() != h.Host.ID {
			return nil
		}
		created = r.LSN()
		return errFound
	})
	if errors.Is(err, errFound) {
		err = nil
	}
	return created, err
}
