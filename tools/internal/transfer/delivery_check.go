package transfer

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"time"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// namesHost reports whether a broker's URL names a virtual host. A trailing slash does not: "/" is written as %2F.
func namesHost(brokerURL string) bool {
	u, err := url.Parse(brokerURL)
	return err == nil && len(u.Path) > 1 && !remote.IsURL(brokerURL)
}

// takeHost notes the virtual host of a message. It is the destination too, unless the user has named one. A second host is an error,
// because tenants' messages would be mixed.
func (d *delivery) takeHost(name string) error {
	switch {
	case d.host != nil && *d.host != name:
		return fmt.Errorf("messages belong to several virtual hosts (%q, %q, …): choose one with --vhost", *d.host, name)
	case d.host != nil || namesHost(d.url):
	case name == "":
		return errors.New("the virtual host of these messages is unknown: name the destination's in the URL, with %2F for /")
	default:
		d.config.Address.VHost = name
	}
	d.host = &name
	return nil
}

// each is source.each, with the route set for the archive that a message comes from: each of several joined archives goes where it would
// go alone. It skips the repeats that a planner finds, and what an earlier run has sent. That part is read all the
// same, because it has the originals of later copies.
func (d *delivery) each(ctx context.Context, fn func(*archive.Message) error) error {
	plan, log, earlier := newPlanner(&d.config), 0, &d.config.Begin
	d.skipped = skippedCopies{}
	return d.source.each(ctx, func(m *archive.Message) error {
		if d.archive != nil {
			d.setDefaultRoute(&d.archive.head)
			if log != d.archive.log {
				log = d.archive.log
				plan.forgetCopies()
			}
		}
		if earlier.Excludes(m) {
			return nil
		}
		if err := earlier.CheckHistory(m); err != nil {
			return err
		}
		if m.Time.After(d.newest) {
			d.newest = m.Time
		}
		d.keepOnlyQueues(m)
		isNew := plan.add(m)
		if d.config.Progress != "" && earlier.Scheduled == nil { // an older version has begun in log order
			m.Ready = time.Time{}
		}
		switch {
		case earlier.Covers(m):
		case !isNew:
			d.skipped.add(m)
		default:
			return fn(m)
		}
		return nil
	})
}

// keepOnlyQueues removes the queues from a message that must not get it.
func (d *delivery) keepOnlyQueues(m *archive.Message) {
	if d.only != nil {
		isOther := func(queue string) bool { return !slices.Contains(d.only, queue) }
		m.Queues, m.Released = slices.DeleteFunc(m.Queues, isOther), slices.DeleteFunc(m.Released, isOther)
	}
}

// rehearsal checks messages against the destination. It connects at the first message, which may decide the virtual host.
type rehearsal struct {
	*delivery
	senders senders
}

func (r *rehearsal) add(ctx context.Context, m *archive.Message) error {
	if err := r.takeHost(m.VHost); err != nil {
		return err
	}
	for {
		sender, err := r.senders.open(ctx, r.delivery, r.shardOf(m))
		if err != nil {
			return err
		}
		if err = sender.Rehearse(ctx, m); err == nil {
			return nil
		}
		if err = r.followRefusal(m, err); err != nil {
			return err
		}
	}
}

// finish completes the checks unless err has ended them, disconnects, and returns the first error.
func (r *rehearsal) finish(ctx context.Context, err error) error {
	for _, sender := range r.senders {
		if err == nil {
			err = sender.EndRehearsal(ctx)
		}
		err = cmp.Or(err, sender.Close())
	}
	return err
}

// rehearse reads all messages and checks them against the destination, so that a refusal comes before the first is sent. It passes each
// to seen.
func (d *delivery) rehearse(ctx context.Context, seen func(*archive.Message)) error {
	if d.absent != nil {
		return d.absent
	}
	r := rehearsal{d, make(senders)}
	err := d.each(ctx, func(m *archive.Message) error {
		if err := r.add(ctx, m); err != nil {
			return err
		}
		if !d.config.LeavesOut(m) {
			d.total++
		}
		seen(m)
		d.checkedFrom, d.checkedUpTo = cmp.Or(d.checkedFrom, m.LSN), max(d.checkedUpTo, m.LSN)
		return nil
	})
	if err = r.finish(ctx, err); err != nil {
		_ = d.source.finish() // err says more
	}
	if _, refused := errors.AsType[*client.Closed](err); refused && len(r.senders) > 0 {
		return fmt.Errorf("nothing was sent: %w", err)
	}
	return err
}
