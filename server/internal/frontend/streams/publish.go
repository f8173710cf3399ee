package streams

import (
	"cmp"
	"fmt"
	"slices"
	"sync/atomic"

	"github.com/millrace-mq/millrace/internal/bundle"
	"github.com/millrace-mq/millrace/internal/refusal"
	wire "github.com/millrace-mq/millrace/internal/wire/streamwire"
	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// publisherBytes estimates what a publisher takes from max-client-memory.
const publisherBytes = 1 << 10

type publisher struct {
	*broker.StreamPublisher
	id        uint8
	reference string

	published, confirmed, refused atomic.Uint64 // for operators
}

func (c *conn) declarePublisher(r *request) error {
	p := &publisher{id: r.Uint8(), reference: r.Text()}
	s, err := c.find(&r.Frame, r.Text(), access.Write)
	if err = cmp.Or(err, checkReference(p.reference)); err != nil {
		return err
	}
	for _, other := range c.mu.publishers {
		if other.id == p.id || p.reference != "" && other.reference == p.reference && other.Queue == s.Queue {
			return refusal.Errorf(refusal.Precondition, "the connection has a publisher with id %d or reference %q already", p.id, p.reference)
		}
	}
	if p.StreamPublisher, err = s.NewPublisher(p.reference); err != nil {
		return err
	}
	if err := c.link(p, s, publisherBytes); err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.mu.publishers[p.id] = p
	return nil
}

func (c *conn) deletePublisher(r *request) error {
	p := c.mu.publishers[r.Uint8()]
	if p == nil {
		return wire.NoPublisher
	}
	c.endPublisher(p)
	return c.awaitConfirms()
}

func (c *conn) endPublisher(p *publisher) {
	c.unlink(p, p.Stream, publisherBytes)
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.mu.publishers, p.id)
}

// querySequence also answers a user who may only write, because clients ask before they publish under a name.
func (c *conn) querySequence(r *request) error {
	r.result = []any{uint64(0)}
	reference, name := r.Text(), r.Text()
	s, err := c.find(&r.Frame, name, access.Read)
	if code, _ := codeOf(err); code == wire.AccessRefused {
		s, err = c.find(&r.Frame, name, access.Write)
	}
	if err == nil {
		r.result[0], err = s.Sequence(reference)
	}
	return err
}

// gathered holds the entries of one publisher's consecutive frames, so that small frames share a bundle. They borrow from the input, and
// must be staged before the next read.
type gathered struct {
	publisher *publisher
	entries   []bundle.Entry
}

// keepEntries is the most entries that wait for further frames. A much larger list is not kept for reuse.
const keepEntries = 2048

func (g *gathered) memory() int {
	const entryBytes = 56
	return cap(g.entries) * entryBytes
}

func (c *conn) publish(f *wire.Frame) error {
	id, g := f.Uint8(), &c.gathered
	p := c.mu.publishers[id]
	if p != g.publisher || len(g.entries) >= keepEntries {
		c.stage()
	}
	before := len(g.entries)
	g.publisher, g.entries = p, f.AppendEntries(g.entries)
	added := g.entries[before:]
	if p == nil {
		c.refuse(id, added, wire.NoPublisher)
		g.entries = nil
		return f.Err()
	}
	messages, bytes, err := c.check(added)
	if err != nil {
		c.refuseFor(p, added, err)
		g.entries = slices.Delete(g.entries, before, len(g.entries))
		return nil
	}
	c.MustPay = c.SpendMany(messages, bytes) || c.MustPay
	c.MustBlock = c.MustBlock || c.Config.Alarms.Active() != 0 // this frame is taken, and later ones wait
	return f.Err()
}

// check counts the messages and bytes in a frame's entries. It unpacks sub-entries, because every consumer must be able to read a
// confirmed message.
func (c *conn) check(entries []bundle.Entry) (messages, bytes int, err error) {
	for i := range entries {
		data := entries[i].Data
		if bundle.IsSubEntry(data) {
			err = bundle.Check(data, c.cfg.MaxMessageSize)
		} else if size := len(data) - bundle.MessageHead; size > c.cfg.MaxMessageSize {
			err = fmt.Errorf("a message has %d bytes; the limit is %d", size, c.cfg.MaxMessageSize)
		}
		if err != nil {
			return 0, 0, refusal.Errorf(refusal.Precondition, "%v", err)
		}
		messages, bytes = messages+bundle.Count(data), bytes+len(data)
	}
	return messages, bytes, nil
}

// stage gives the gathered entries to the broker.
func (c *conn) stage() {
	g := &c.gathered
	if len(g.entries) == 0 {
		return
	}
	if messages, err := g.publisher.Publish(g.entries, c.Now); err != nil {
		c.refuseFor(g.publisher, g.entries, err)
	} else {
		g.publisher.published.Add(uint64(messages))
		c.confirms.add(g.publisher, g.entries, c.session.Confirms.Numbered(), c.frameMax)
	}
	clear(g.entries)
	if g.publisher, g.entries = nil, g.entries[:0]; cap(g.entries) > 4*keepEntries {
		g.entries = nil
	}
}

// refuseFor refuses entries, and logs the reason of a publisher's first refusal.
func (c *conn) refuseFor(p *publisher, entries []bundle.Entry, why error) {
	if n := uint64(len(entries)); p.refused.Add(n) == n {
		c.Logger().Warn("stream messages refused", "stream", p.Queue.Name, "error", why)
	}
	code, _ := codeOf(why)
	c.refuse(p.id, entries, code)
}

func (c *conn) refuse(publisher uint8, entries []bundle.Entry, code wire.Code) {
	c.Out.AddEncoded(appendOutcomes(nil, publisher, entries, code, c.frameMax))
}
