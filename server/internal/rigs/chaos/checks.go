//go:build linux

package main

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net/url"
	"os"
	"os/exec"
	"slices"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/server/internal/rigs/conservation"
	"github.com/millrace-mq/millrace/wal"
)

// checkFlows waits until every flow has had a new message confirmed and delivered, and checks that no older one is missing.
func (r *run) checkFlows(withBacklog bool) {
	var barriers []barrier
	for _, l := range r.loads {
		l.drain.Store(withBacklog)
		defer l.drain.Store(false)
		for _, f := range l.flows {
			if withBacklog || f != l.backlog {
				barriers = append(barriers, f.barrier())
			}
		}
	}
	r.await("all clients to be served", func(context.Context) (err error) {
		for _, b := range barriers {
			if !b.confirmedSince() {
				err = errors.Join(err, fmt.Errorf("%s gets no confirm", b.flow))
			} else if !b.deliveredSince() {
				err = errors.Join(err, fmt.Errorf("%s is not delivered", b.flow))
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
	if slices.ContainsFunc(barriers, func(b barrier) bool { return b.flow.unordered.Load() }) {
		r.await("the messages that were overtaken", func(context.Context) error { return check() })
	} else {
		r.do(check)
	}
}

// damagedFolder is where a replica moves its log when it is damaged or has diverged.
const damagedFolder = "damaged"

// checkUndamaged fails if a node has replaced a replica from the others. Clients do not notice that, so it could hide a bug.
func (r *run) checkUndamaged(n *node) error {
	for group := range r.groups {
		if _, err := os.Stat(n.folder(group, damagedFolder)); err == nil {
			return fmt.Errorf("node %s set its log of group %d aside, although no bit was flipped", n, group)
		}
	}
	return nil
}

// verify runs `millrace log verify` on each replica of a stopped node.
func (r *run) verify(n *node) error {
	ctx, cancel := context.WithTimeout(r.ctx, r.timeout)
	defer cancel()
	for group, p := range r.placed {
		if !slices.Contains(p.replicas(), n) {
			continue
		}
		args := []string{"log", "verify", "--data", groupdir.Path(n.Dir, group)}
		if out, err := exec.CommandContext(ctx, r.program, args...).CombinedOutput(); err != nil {
			return fmt.Errorf("log verify of group %d on node %s: %w\n%s", group, n, err, out)
		}
	}
	return nil
}

// checkNoLeftovers fails if a node keeps the log of a replica that has moved away.
func (r *run) checkNoLeftovers(n *node) error {
	groups, err := groupdir.List(n.Dir)
	for _, group := range groups {
		if _, err := os.Stat(n.folder(group, "log")); err == nil && !slices.Contains(r.placed[group].replicas(), n) {
			return fmt.Errorf("node %s still has a log of group %d", n, group)
		}
	}
	return err
}

// compareLogs checks that each committed record is equal on all replicas that have it. A running node may replace its files at any moment,
// so a failure to read counts only if the nodes are stopped.
func (r *run) compareLogs(stopped bool) (err error) {
	for group := range r.placed {
		err = errors.Join(err, r.compareLogsOf(group, stopped))
	}
	return err
}

func (r *run) compareLogsOf(group int, stopped bool) error {
	type copyOf struct {
		node *node
		sum  uint32
	}
	first := map[segment.LSN]copyOf{}
	for _, n := range r.placed[group].replicas() {
		sums, err := recordSums(n.folder(group, "log"), segment.LSN(r.placed[group].committed))
		if err != nil && stopped {
			return fmt.Errorf("read the log of group %d on node %s: %w", group, n, err)
		}
		for lsn, sum := range sums {
			if other, ok := first[lsn]; !ok {
				first[lsn] = copyOf{n, sum}
			} else if other.sum != sum {
				return fmt.Errorf("committed record %d of group %d differs between nodes %s and %s", lsn, group, other.node, n)
			} else {
				r.totals.compared++
			}
		}
	}
	return nil
}

// recordSums returns a checksum of each record of a log, up to last. It leaves out what compaction rewrites: routes and old secrets.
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
		switch record.Kind() {
		case segment.KindTopology:
			parts[1] = schema.Masked(parts[1])
		case segment.KindPublish:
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

// checkConservation drains the cluster after the clients have ended. No client asks for a removal, so each confirmed message must be
// consumed. The flows have checked those that clients have consumed, and the ledger gets all others.
func (r *run) checkConservation() error {
	ledger := conservation.NewLedger(func(body []byte) string {
		if m, err := parseMessage(body); err == nil {
			return m.String()
		}
		return ""
	})
	for range r.rounds {
		ledger.Fault()
	}
	owed := 0
	for _, l := range r.loads {
		for queue := range durableQueues {
			ledger.Forbid(l.vhost, queue, conservation.Rejection, conservation.Expiry, conservation.Overflow)
		}
		for _, f := range l.flows {
			for _, m := range f.unconsumed() {
				ledger.Confirm(m.String())
				owed++
			}
		}
	}
	via := r.leader(0)
	b := conservation.Broker{
		Request: func(method, path, body string) ([]byte, error) { return via.Request(r.ctx, method, "/api/"+path, body) },
		Dial: func(vhost string) (*amqp.Connection, error) {
			return amqp.Dial(fmt.Sprintf("amqp://%s:%s@%s/%s", user, password, via.AMQP, url.PathEscape(vhost)))
		},
		Timeout: r.timeout,
	}
	for _, p := range r.placed {
		b.Dirs = append(b.Dirs, p.leader.Dir)
	}
	if _, err := ledger.Check(r.ctx, b); err != nil {
		return err
	}
	r.print("the cluster is at rest, and the remaining %d confirmed messages were consumed", owed)
	return nil
}

// unconsumed returns the confirmed durable messages that no client has consumed.
func (f *flow) unconsumed() (messages []message) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.confirmed.Iterate(func(number uint32) bool {
		if m := (message{flow: f.name, host: f.host, number: number}); !f.lossy && (!f.delivered.Contains(number) || m.isPoison()) {
			messages = append(messages, m)
		}
		return true
	})
	return messages
}

// isPoison reports whether the message's consumer rejects it every time, so that it is parked until the end of the run.
func (m message) isPoison() bool { return m.flow == failingQueue && m.number%20 == 0 }
