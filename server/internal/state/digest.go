package state

import (
	"cmp"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/pins"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/queue"
)

// Digest summarizes the state as of one record. States that were built from the same records have equal digests, so a difference shows
// that applying a record has not done what the leader did.
//
// It leaves out what may differ between nodes: transient entries, the contents of queues that are not durable, deadlines, rules, delivery
// horizons, redelivered marks and delivery counts.
type Digest struct {
	LSN segment.LSN `json:"record"`
	// These are hashes of the entries of a topology snapshot.
	Access   string `json:"access"`   // users, permissions, limits, parameters and virtual hosts
	Topology string `json:"topology"` // exchanges, queues, bindings, policies and the history floor
	Streams  string `json:"streams"`  // first offsets and consumers' positions
	// Queues are the durable queues in the order of their ids, with those that hold client state or an exchange's messages.
	Queues []QueueDigest `json:"queues"`
}

// QueueDigest summarizes the messages of a queue, whether they are ready or unacked.
type QueueDigest struct {
	ID       segment.QueueID `json:"id"`
	VHost    string          `json:"vhost"`
	Name     string          `json:"name"`
	Purpose  string          `json:"purpose"` // see [queue.HoldingPurpose]
	Messages int             `json:"messages"`
	Sum      uint64          `json:"sum"` // of their record numbers
}

// Digest computes the digest. It reads the index of every queue, and holds each lock only briefly. The result is therefore valid only if
// nothing has changed meanwhile, which the caller must ensure or check.
func (s *State) Digest() (Digest, error) {
	var v View
	d := Digest{Queues: []QueueDigest{}}
	s.cfg.Pause(func(last segment.LSN) { v, d.LSN = s.viewLocked(), last })
	if err := d.hashView(&v); err != nil {
		return Digest{}, err
	}
	for _, h := range s.Hosts() {
		for q := range h.QueuesInTurn {
			if !q.Durable {
				continue
			}
			summed, err := h.sum(q)
			if err != nil {
				return Digest{}, fmt.Errorf("digest of queue %q in virtual host %q: %w", q.Name, h.Name, err)
			}
			d.Queues = append(d.Queues, summed)
		}
	}
	slices.SortFunc(d.Queues, func(a, b QueueDigest) int { return cmp.Compare(a.ID, b.ID) })
	return d, nil
}

// hashView adds up the hashes of a view's entries, because their order differs from node to node.
func (d *Digest) hashView(v *View) (err error) {
	var access, topology, streams uint64
	add := func(entry []byte) error {
		t, op, err := DecodeRecord(entry)
		if err != nil {
			return err
		}
		// Holds and pins differ if one node has read records of an older version that the other knows only from a checkpoint.
		delete(t, "holds")
		delete(t, pins.Field)
		delete(t, schema.SettledFrom) // an older version leaves it out of its checkpoints
		if op == schema.RaiseFloor && t["record"] == int64(0) {
			return nil
		}
		delete(t, "horizon")
		delete(t, "horizon_gaps")
		delete(t, "untimed")
		delete(t, "earlier_ttls") // a node may apply several policies in one step
		delete(t, "whole")        // older versions do not write it
		delete(t, "marks")        // a replay adds one wherever this node's files begin
		hash := sha256.Sum256(t.Raw())
		sum := &topology
		if op == schema.NoteStream || op == schema.NoteBundles || op == schema.NoteCold {
			sum = &streams
		} else if schema.Operations[op].Scope == schema.Broker {
			sum = &access
		}
		*sum += binary.LittleEndian.Uint64(hash[:])
		return nil
	}
	v.Payloads(func(payload []byte) { err = cmp.Or(err, EachChange(payload, add)) })
	d.Access, d.Topology, d.Streams = fmt.Sprintf("%016x", access), fmt.Sprintf("%016x", topology), fmt.Sprintf("%016x", streams)
	return err
}

// sum summarizes a queue. The state lock is held, and released after each chunk of the index.
func (h *Host) sum(q *queue.Queue) (d QueueDigest, err error) {
	d = QueueDigest{ID: q.ID, VHost: h.Name, Name: q.Name, Purpose: q.Rules().Holds.String()}
	var lsns []segment.LSN
	for _, level := range slices.Collect(q.Levels()) {
		for from := segment.LSN(1); !q.Deleted(); from = lsns[len(lsns)-1] + 1 {
			if lsns, err = level.PersistentIn(lsns[:0], from, ^segment.LSN(0)); err != nil {
				return d, err
			}
			if len(lsns) == 0 {
				break
			}
			h.UnlockQuiet()
			d.Messages += len(lsns)
			for _, lsn := range lsns {
				d.Sum += uint64(lsn)
			}
			h.LockQueues()
		}
	}
	return d, nil
}

// Differences describes how a follower's digest differs from d, the leader's. It returns nil if they are equal.
func (d *Digest) Differences(follower *Digest) (found []string) {
	compare := func(what string, leader, follower any) {
		if leader != follower {
			found = append(found, fmt.Sprintf("%s: leader %+v, follower %+v", what, leader, follower))
		}
	}
	compare("record", d.LSN, follower.LSN)
	compare("access", d.Access, follower.Access)
	compare("topology", d.Topology, follower.Topology)
	compare("streams", d.Streams, follower.Streams)
	others := make(map[segment.QueueID]any, len(follower.Queues))
	for _, q := range follower.Queues {
		others[q.ID] = q
	}
	for _, q := range d.Queues {
		compare("queue", q, others[q.ID])
		delete(others, q.ID)
	}
	for _, q := range follower.Queues {
		compare("queue", nil, others[q.ID])
	}
	return found
}
