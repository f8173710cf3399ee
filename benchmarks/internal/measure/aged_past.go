package measure

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

const (
	purgedMessages = 100
	quietEvery     = 20 << 20 // bytes of other traffic for each message of the quiet queue
)

// pastStages say when the way back is checked. Each has a purge of its own to undo.
var pastStages = []string{"at the end", "without the index", "after a restore", "after a fail-over"}

// pastLoad purges some queues before the load begins, and sends a trickle through a quiet queue whose policy keeps its history.
type pastLoad struct {
	run       *agedRun
	publisher *client.Publisher
	reader    *consumer
	quiet     series
	acked     uint64
	purged    []series
}

// agedSite is a running broker that has the run's data.
type agedSite struct{ binary, data, amqp string }

func (s agedSite) command(ctx context.Context, args ...string) error {
	if out, err := exec.CommandContext(ctx, s.binary, append(args, "--data", s.data)...).CombinedOutput(); err != nil {
		return fmt.Errorf("millrace %v: %w: %s", args, err, out)
	}
	return nil
}

func (a *agedBroker) site() agedSite { return agedSite{a.binary, a.dir + "/data", a.amqp} }

func (r *agedRun) openPast(ctx context.Context) (*pastLoad, error) {
	const firstID = agedStreamCount + agedClients + 1
	l, site := &pastLoad{run: r, quiet: series{name: "quiet", id: firstID}}, r.broker.site()
	c, err := dialAMQP(ctx, asGuest(site.amqp))
	if err != nil {
		return nil, err
	}
	if l.publisher, err = client.NewPublisher(c, client.PublisherConfig{}); err != nil {
		return nil, err
	}
	for i := range pastStages {
		s := series{name: fmt.Sprint("purged-", i), id: uint64(firstID + 1 + i)}
		if err := cmp.Or(site.command(ctx, "queue", "declare", s.name), l.send(ctx, &s, purgedMessages), site.command(ctx, "queue", "purge", s.name)); err != nil {
			return nil, err
		}
		l.purged = append(l.purged, s)
	}
	err = cmp.Or(site.command(ctx, "policy", "set", "week", "^quiet$", "history-time=7d"), site.command(ctx, "queue", "declare", l.quiet.name))
	if err != nil {
		return nil, err
	}
	if l.reader, err = consume(ctx, asGuest(site.amqp), l.quiet.name, 2*workBatch, nil); err == nil {
		context.AfterFunc(ctx, l.reader.HangUp)
	}
	return l, err
}

// send publishes a series up to a number of messages, and waits for their confirms.
func (l *pastLoad) send(ctx context.Context, s *series, end uint64) error {
	header := amqp.AppendHeader(nil, agedBodySize, &amqp.Properties{DeliveryMode: amqp.Persistent})
	for ; s.sent < end; s.sent++ {
		if _, err := l.publisher.Publish(ctx, client.Publishing{Keys: amqp.MakeKeys("", s.name), Header: header, Body: s.appendBody(nil, s.sent)}); err != nil {
			return err
		}
	}
	return l.publisher.Wait(ctx)
}

// trickle keeps the quiet queue in step with the other traffic until done is closed. Its messages do not count as load.
func (l *pastLoad) trickle(ctx context.Context, done <-chan struct{}) error {
	tick := time.NewTicker(100 * time.Millisecond)
	defer tick.Stop()
	for {
		select {
		case <-done:
			return nil
		case <-tick.C:
		}
		l.run.mu.Lock()
		end := uint64(l.run.published/quietEvery) + 1
		l.run.mu.Unlock()
		if err := l.send(ctx, &l.quiet, end); err != nil {
			return err
		}
		if err := l.reader.expect(&l.quiet, l.acked, end); err != nil {
			return err
		}
		l.acked = end
	}
}

// check undoes the purge of a stage, and replays the quiet queue.
func (l *pastLoad) check(ctx context.Context, stage int, site agedSite) error {
	began, purged, replayed := time.Now(), l.purged[stage], l.quiet
	replayed.name = fmt.Sprint("replayed-", stage)
	err := site.command(ctx, "undo", "--queue", purged.name, "--yes")
	undone := time.Now()
	err = cmp.Or(err, site.command(ctx, "queue", "declare", replayed.name),
		site.command(ctx, "replay", "--queue", l.quiet.name, "--to-queue", replayed.name, "--flat-out", "--to-url", "amqp://guest:guest@"+site.amqp))
	if err = cmp.Or(err, site.expectExactly(ctx, &purged), site.expectExactly(ctx, &replayed)); err != nil {
		return fmt.Errorf("the way back %s: %w", pastStages[stage], err)
	}
	fmt.Fprintf(l.run.progress, "%s: undid a purge of %d messages in %.1f s, and replayed %d in %.1f s\n",
		pastStages[stage], purged.sent, undone.Sub(began).Seconds(), replayed.sent, time.Since(undone).Seconds())
	return nil
}

// expectExactly checks that a queue holds a whole series in order, and nothing else.
func (s agedSite) expectExactly(ctx context.Context, want *series) error {
	c, err := dialAMQP(ctx, asGuest(s.amqp))
	if err != nil {
		return err
	}
	defer c.HangUp()
	if err := expectLength(c, want.name, want.sent); err != nil {
		return err
	}
	reader, err := consume(ctx, asGuest(s.amqp), want.name, 2*workBatch, nil)
	if err != nil {
		return err
	}
	defer reader.HangUp()
	return reader.expect(want, 0, want.sent)
}

func expectLength(c *client.Conn, queue string, want uint64) error {
	answer, err := c.Ask(&amqp.QueueDeclare{Queue: queue, Passive: true}, amqp.QueueDeclareOkID)
	if err != nil {
		return err
	}
	if n := uint64(answer.(*amqp.QueueDeclareOk).MessageCount); n != want {
		return fmt.Errorf("%w: %s has %d instead of %d", lab.ErrMessages, queue, n, want)
	}
	return nil
}

// checkAll goes through all stages. It kills the run's broker.
func (l *pastLoad) checkAll(ctx context.Context, t *trial, b *agedBench) error {
	a := &l.run.broker
	if err := l.check(ctx, 0, a.site()); err != nil {
		return err
	}
	a.process.Kill()
	if err := os.RemoveAll(filepath.Join(a.site().data, "index")); err != nil {
		return err
	}
	stop, err := b.startMillrace(ctx, t, a)
	if err != nil {
		return err
	}
	defer stop()
	if err := awaitAged(ctx, func() error { return a.site().command(ctx, "queue", "show", l.quiet.name) }); err != nil {
		return err
	}
	dir, err := os.MkdirTemp(t.folder.Path, "")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	backup := filepath.Join(dir, "backup")
	if err := cmp.Or(l.check(ctx, 1, a.site()), a.site().command(ctx, "backup", backup)); err != nil {
		return err
	}
	if err := l.checkLargePurge(ctx, a.site()); err != nil {
		return fmt.Errorf("the purge of half the disk: %w", err)
	}
	stop()
	return l.checkRestored(ctx, t, b, dir, backup)
}

// checkLargePurge replaces the streams by a backlog of half the disk that does not compress. It purges that, and undoes the purge after a pause.
func (l *pastLoad) checkLargePurge(ctx context.Context, site agedSite) error {
	half, idle := series{name: "half", id: l.purged[len(l.purged)-1].id + 1, isNoise: true}, time.Minute
	if l.run.megabytes < fullAgedDisk {
		idle = 5 * time.Second
	}
	for i := range agedStreamCount {
		if err := site.command(ctx, "queue", "delete", fmt.Sprint("stream-", i)); err != nil {
			return err
		}
	}
	c, err := dialAMQP(ctx, asGuest(site.amqp))
	if err != nil {
		return err
	}
	defer c.HangUp()
	if l.publisher, err = client.NewPublisher(c, client.PublisherConfig{}); err != nil {
		return err
	}
	err = site.command(ctx, "queue", "declare", half.name)
	for err == nil && half.sent < uint64(l.run.disk()/2/agedBodySize) {
		err = l.send(ctx, &half, half.sent+4*workBatch)
	}
	if err = cmp.Or(err, site.command(ctx, "queue", "purge", half.name, "--yes"), lab.Sleep(ctx, idle)); err != nil {
		return err
	}
	if err := cmp.Or(site.command(ctx, "undo", "--queue", half.name, "--yes"), site.expectExactly(ctx, &half)); err != nil {
		return err
	}
	fmt.Fprintf(l.run.progress, "undid a purge of %d messages, half the disk, after %v\n", half.sent, idle)
	return nil
}

// checkRestored grows a cluster from a backup, and checks its first two leaders.
func (l *pastLoad) checkRestored(ctx context.Context, t *trial, b *agedBench, dir, backup string) error {
	var ports proc.Ports
	defer ports.Release()
	nodes, err := proc.NewCluster(t.brokers.millrace, dir, 3, &ports, b.serveFlags(t)...)
	if err != nil {
		return err
	}
	defer nodes.Kill()
	siteOf := func(n *proc.Node) agedSite { return agedSite{n.Binary, n.Dir, n.AMQP} }
	if err := cmp.Or(siteOf(nodes[0]).command(ctx, "restore", backup), os.RemoveAll(backup), nodes.Start()); err != nil {
		return err
	}
	for _, stage := range []int{2, 3} {
		var leader *proc.Node
		err := awaitAged(ctx, func() (err error) {
			leader, err = nodes.AwaitReady(ctx)
			return err
		})
		if err != nil {
			return err
		}
		if err := l.check(ctx, stage, siteOf(leader)); err != nil {
			return err
		}
		leader.Kill()
	}
	return nil
}

// awaitAged repeats a check for as long as a node may take to read or copy a whole disk.
func awaitAged(ctx context.Context, check func() error) error {
	for deadline := time.Now().Add(5 * agedTimeout); ; {
		err := check()
		if err == nil || time.Now().After(deadline) {
			return err
		}
		if err := lab.Sleep(ctx, 200*time.Millisecond); err != nil {
			return err
		}
	}
}
