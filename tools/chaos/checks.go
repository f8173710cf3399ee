package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/wal"
)

// awaitHealthy waits until all nodes agree on a leader, are voters, and have committed what the leader had when it was first asked.
func (r *run) awaitHealthy() {
	began := time.Now()
	var term, target uint64
	r.await("three voters that have caught up", func(ctx context.Context) error {
		views := make([]status, len(r.nodes))
		for i, n := range r.nodes {
			var err error
			if views[i], err = n.status(ctx); err != nil {
				return fmt.Errorf("node %s: %w", n, err)
			}
		}
		leader := slices.IndexFunc(views, func(s status) bool { return s.Role == "leader" })
		if leader < 0 {
			return fmt.Errorf("no node leads: %+v", views)
		}
		lead := views[leader]
		if lead.Term != term {
			term, target = lead.Term, lead.Committed
		}
		committed := lead.Committed
		for i, s := range views {
			if !s.Ready || s.Term != term || s.Leader != lead.Leader || i != leader && s.Role != "follower" || s.Committed < target {
				return fmt.Errorf("node %s is behind record %d of term %d, or not ready: %+v", r.nodes[i], target, term, s)
			}
			if r.id == "" {
				r.id = s.Cluster
			} else if s.Cluster != r.id {
				r.fail(fmt.Errorf("node %s is in cluster %s, want %s", r.nodes[i], s.Cluster, r.id))
			}
			committed = min(committed, s.Committed)
		}
		for _, m := range lead.Members {
			if len(lead.Members) != len(r.nodes) || !m.Up || !m.CaughtUp || m.Role != "leader" && m.Role != "follower" {
				return fmt.Errorf("the leader reports %+v", lead.Members)
			}
		}
		r.leader, r.committed = r.nodes[leader], committed
		r.totals.current.recovery = max(r.totals.current.recovery, time.Since(began))
		return nil
	})
}

// awaitService waits until the cluster confirms a new durable message, although a fault lasts.
func (r *run) awaitService() {
	began := time.Now()
	var barriers []barrier
	for _, f := range r.load.flows {
		if !f.transient {
			barriers = append(barriers, f.barrier())
		}
	}
	r.await("a confirm from the majority", func(context.Context) error {
		if !slices.ContainsFunc(barriers, barrier.confirmedSince) {
			return errors.New("no publisher got one")
		}
		r.totals.current.outage = max(r.totals.current.outage, time.Since(began))
		return nil
	})
}

// checkFlows waits until every flow has had a new message confirmed and delivered, and checks that no older one is missing.
func (r *run) checkFlows(withBacklog bool) {
	r.load.drain.Store(withBacklog)
	defer r.load.drain.Store(false)
	var barriers []barrier
	for _, f := range r.load.flows {
		if withBacklog || f != r.load.backlog {
			barriers = append(barriers, f.barrier())
		}
	}
	r.await("all clients to be served", func(context.Context) (err error) {
		for _, b := range barriers {
			if !b.confirmedSince() {
				err = errors.Join(err, fmt.Errorf("%s gets no confirm", b.flow.name))
			} else if !b.deliveredSince() {
				err = errors.Join(err, fmt.Errorf("%s is not delivered", b.flow.name))
			}
		}
		return err
	})
	check := func() (all error) {
		r.totals.lost = 0
		for _, b := range barriers {
			lost, err := b.check()
			r.totals.lost += lost
			all = errors.Join(all, err)
		}
		return all
	}
	if r.load.backlog.unordered.Load() {
		r.await("the messages that were overtaken", func(context.Context) error { return check() })
	} else {
		r.do(check)
	}
}

// damagedFolder is where a node moves its log when it is damaged or has diverged.
func damagedFolder(n *node) string { return filepath.Join(n.data, "damaged") }

// checkUndamaged fails if a node has replaced itself from the others. Clients do not notice that, so it could hide a bug.
func checkUndamaged(n *node) error {
	if _, err := os.Stat(damagedFolder(n)); err == nil {
		return fmt.Errorf("node %s set its log aside, although no bit was flipped", n)
	}
	return nil
}

// verify runs `millrace log verify` on a stopped node.
func (r *run) verify(n *node) error {
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	if out, err := exec.CommandContext(ctx, r.program, "log", "verify", "--data", n.data).CombinedOutput(); err != nil {
		return fmt.Errorf("log verify on node %s: %w\n%s", n, err, out)
	}
	return nil
}

// compareLogs checks that each committed record is equal on all nodes that have it. A running node may replace its files at any moment,
// so a failure to read counts only if the nodes are stopped.
func (r *run) compareLogs(stopped bool) error {
	type copyOf struct {
		node *node
		sum  uint32
	}
	first := map[segment.LSN]copyOf{}
	for _, n := range r.nodes {
		sums, err := recordSums(n.logFolder(), segment.LSN(r.committed))
		if err != nil && stopped {
			return fmt.Errorf("read the log of node %s: %w", n, err)
		}
		for lsn, sum := range sums {
			if other, ok := first[lsn]; !ok {
				first[lsn] = copyOf{n, sum}
			} else if other.sum != sum {
				return fmt.Errorf("committed record %d differs between nodes %s and %s", lsn, other.node, n)
			} else {
				r.totals.compared++
			}
		}
	}
	return nil
}

// recordSums returns a checksum of each record of a log, up to last. It leaves out the route of a message, which compaction rewrites.
func recordSums(dir string, last segment.LSN) (map[segment.LSN]uint32, error) {
	reader, err := wal.OpenReader(dir)
	if err != nil {
		return nil, err
	}
	defer reader.Close()
	cursor := reader.Cursor(reader.First())
	defer cursor.Close()
	sums := map[segment.LSN]uint32{}
	for cursor.Next() && cursor.LSN() <= last {
		record := cursor.Record()
		parts := [][]byte{{byte(record.Kind())}, record.Payload()}
		if record.Kind() == segment.KindPublish {
			p, err := record.Publish()
			if err != nil {
				return sums, err
			}
			parts = [][]byte{p.Keys, p.Header, p.Body}
		}
		sum := uint32(record.Time())
		for _, part := range parts {
			sum = crc32.Update(sum, crc32.IEEETable, part)
		}
		sums[cursor.LSN()] = sum
	}
	return sums, cursor.Err()
}
